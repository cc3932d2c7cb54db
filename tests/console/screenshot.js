// Takes the README's picture of a real ledger: `npm run screenshot`. It looks best with the fonts Inter and JetBrains
// Mono installed.
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Testnet } from "../../crates/client/js/test/support/testnet.js";
import { launch, openTab, press, profile, shows } from "./support/browser.js";
import { serve } from "./support/console.js";

const net = await Testnet.start({ options: ["--open", "--name", "dev"] });
const [served, browser] = await Promise.all([serve(net, "console"), launch()]);
try {
  const page = await openTab(await profile(browser, { viewport: { width: 1280, height: 900 } }), served.url);
  await page.getByRole("switch").click();
  // The pauses spread the story over the lanes' 30 seconds.
  await sleep(13_000);
  await press(page, "Kill node0");
  await shows(page, "h2", "became the primary");
  await sleep(11_000);
  await press(page, "Start node0");
  await page.mouse.move(0, 0);
  await sleep(9_000);
  await page.screenshot({
    path: fileURLToPath(new URL("../../docs/start/console.png", import.meta.url)),
    fullPage: true,
  });
} finally {
  await browser
    .close()
    .then(served.stop)
    .then(() => net.stop());
}
