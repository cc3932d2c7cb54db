// The console of a reopened ledger, and of its archive.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { after, test } from "node:test";
import { hex } from "../../crates/client/js/src/node.js";
import { reopenedNet } from "../../crates/client/js/test/support/reopened.js";
import { PROGRAM, until } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, openTab, profile, shows, verifiedHeight } from "./support/browser.js";
import { serve } from "./support/console.js";
import { visit } from "./support/looks.js";

const { net, ledger, old, write } = await reopenedNet();
const [served, browser] = await Promise.all([serve(net, "console"), launch()]);
after(() => Promise.all([browser.close(), served.stop()]).then(() => net.stop()));

test("every page that reaches the opening names the predecessor", async () => {
  const page = await openTab(await profile(browser), served.url);
  await shows(page, "h2", "was agreed");
  assert.ok((await verifiedHeight(page)) >= write.height);
  const { openingHeight } = (await ledger.status())[0].status.predecessor;
  const pages = {
    blocks: `blocks?from=${write.height}`,
    opening: `blocks/${openingHeight}`,
    "old-block": `blocks/${old.write.height}`,
    "old-transaction": `transaction/${old.write.txid}`,
    key: "key/doc",
    "old-key": "key/old",
    topic: "topic/log",
  };
  for (const route of Object.values(pages)) {
    await go(page, route);
    await shows(page, ".page", `reopened from ledger ${hex(old.id).slice(0, 6)}`);
  }
  await go(page, "members");
  await shows(page, ".card", new RegExp(`Reopened from.*${hex(old.id).slice(0, 8)}`));
  await ledger.lock("job", async ({ fence }) => {
    await go(page, "lease/job");
    await shows(page, ".fields", String(fence));
  });
  const looks = { topic: pages.topic, data: "data", overview: "" };
  assert.deepEqual([...(await visit(page, "reopened", looks)), ...page.faults], []);
  await page.close();
});

test("the console of the archive shows a sealed node and its receipts", async (t) => {
  const place = { directory: net.path("archive-1"), home: net.home };
  const node = spawn(PROGRAM, ["node", "run", "--dir", "node0", "--listen", "127.0.0.1:0"], { cwd: place.directory });
  const ended = once(node, "exit");
  t.after(() => (node.kill(), ended));
  let log = "";
  for (const stream of [node.stdout, node.stderr]) stream.on("data", (chunk) => (log += chunk));
  const [, address] = await until(() => /client API (127\.0\.0\.1:\d+),/.exec(log));
  const shown = await serve(place, "console", "--genesis", "genesis.toml", "--endpoints", address);
  t.after(shown.stop);
  const page = await openTab(await profile(browser), shown.url);
  await Promise.all([shows(page, "h1", "This is an archive"), shows(page, ".replica .tag", "Sealed")]);
  await go(page, `transaction/${old.write.txid}`);
  await shows(page, "h1", `Committed in block ${old.write.height}`);
  assert.deepEqual(page.faults, []);
});
