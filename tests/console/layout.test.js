// Every page at three widths, light and dark, on an empty ledger, a busy one and one without a quorum.
// With SCREENSHOTS=FOLDER, each is also saved as a picture.
import assert from "node:assert/strict";
import { join } from "node:path";
import { after, test } from "node:test";
import { generateKey, op, publicKeyText } from "../../crates/client/js/src/node.js";
import { Testnet } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, nextFrame, openTab, press, profile, shows } from "./support/browser.js";
import { serve } from "./support/console.js";
import { findOverlaps } from "./support/overlaps.js";

const browser = await launch();
after(() => browser.close());

async function look(page, name) {
  const found = [];
  for (const width of [1440, 768, 390]) {
    for (const colorScheme of ["light", "dark"]) {
      await Promise.all([page.setViewportSize({ width, height: 900 }), page.emulateMedia({ colorScheme })]);
      await nextFrame(page);
      const picture = `${name}-${width}-${colorScheme}`;
      found.push(...(await page.evaluate(findOverlaps)).map((fault) => `${picture}: ${fault}`));
      if (process.env.SCREENSHOTS)
        await page.screenshot({ path: join(process.env.SCREENSHOTS, `${picture}.png`), fullPage: true });
    }
  }
  await page.setViewportSize({ width: 1440, height: 900 });
  return found;
}

/** Writes data of every kind, with long names among it. Returns the pages that show it. */
async function fill(net) {
  const ledger = await net.connect();
  await ledger.put("invoice/2041", "open");
  const paying = [op.cas("invoice/2041", "open", "paid"), op.append("payments", "EUR 1,250.00 for 2041")];
  const crowd = (count) => Array.from({ length: count }, (_, at) => ledger.put(`order/${at}`, `{"items":${at}}`));
  const [paid] = await Promise.all([ledger.execute(paying), ...crowd(7)]);
  const crowded = (await Promise.all(crowd(120))).reduce((a, b) => (a.index > b.index ? a : b));
  const long = `a/${"very-long-".repeat(30)}`;
  await ledger.execute([
    op.put(long, "word ".repeat(400)),
    op.put(Uint8Array.of(0x61, 0xff), new Uint8Array(300).fill(200)),
  ]);
  const failed = await ledger.attempt([op.cas("invoice/2041", "open", "cancelled")]);
  await ledger.execute([op.acquire("nightly-report", new Uint8Array(16), 3_600_000, "worker 7")]);
  await net.run(
    "client",
    "add",
    "billing",
    publicKeyText((await generateKey()).publicKey),
    "--key",
    "keys/operator.pem",
  );
  return {
    blocks: "blocks",
    block: `blocks/${crowded.height}`,
    transaction: `transaction/${paid.txid}`,
    crowded: `transaction/${crowded.txid}`,
    failed: `transaction/${failed.txid}`,
    data: "data",
    topics: "data/topics",
    leases: "data/leases",
    key: "key/invoice/2041",
    long: `key/${long}`,
    topic: "topic/payments",
    lease: "lease/nightly-report",
    members: "members",
    client: `client/${publicKeyText(net.key.publicKey)}`,
    search: "search?text=order",
    verify: "verify",
  };
}

for (const members of [4, 31]) {
  test(`nothing overflows or overlaps with ${members} members`, async (t) => {
    const net = await Testnet.start({ options: ["--open", "-n", String(members)] });
    const served = await serve(net, "console");
    const context = await profile(browser);
    t.after(() =>
      context
        .close()
        .then(served.stop)
        .then(() => net.stop()),
    );
    const page = await openTab(context, served.url);
    const found = [];
    const visit = async (scene, pages) => {
      for (const [name, route] of Object.entries(pages)) {
        await go(page, route);
        await page.getByText("Searching").waitFor({ state: "detached" });
        found.push(...(await look(page, `${members}-${scene}-${name}`)));
      }
    };

    await shows(page, "h2", "was agreed");
    await visit("empty", { overview: "", blocks: "blocks", data: "data", search: "search?text=nothing" });

    const pages = await fill(net);
    await visit("busy", pages);
    await go(page, "");
    await page.getByRole("switch").click();
    await shows(page, ".latest", "load/");
    await visit("busy", { overview: "" });

    await press(page, "Kill node0");
    await page.mouse.move(0, 0);
    await shows(page, "h2", "became the primary");
    await visit("changed", { overview: "" });

    for (let member = 1; member <= (members - 1) / 3; member++)
      await net.run("testnet", "kill", String(members - member));
    await shows(page, "h1", "Nothing commits");
    await visit("stalled", { overview: "", key: pages.key, members: pages.members });

    assert.deepEqual([...found, ...page.faults], []);
  });
}
