// Every page at three widths, light and dark, on an empty ledger, a busy one and one without a quorum.
// With SCREENSHOTS=FOLDER, each is also saved as a picture.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { generateKey, op, publicKeyText } from "../../../crates/client/js/src/node.js";
import { PROGRAM, Testnet } from "../../../crates/client/js/test/support/testnet.js";
import { go, openTab, press, profile, shows } from "./browser.js";
import { serve } from "./console.js";
import { visit } from "./looks.js";
import { findOverlaps } from "./overlaps.js";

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

/** Looks at a ledger of an older format, which begins without a block. The nodes run alone, as on a real ledger. */
async function lookAtNoBlocks(browser, net, members) {
  const start = (index) =>
    spawn(PROGRAM, ["node", "run", "--dir", `node${index}`], { cwd: net.directory, stdio: "ignore" });
  const nodes = Array.from({ length: members }, (_, index) => start(index));
  const ended = nodes.map((node) => once(node, "exit"));
  const [served, context] = await Promise.all([serve(net, "console"), profile(browser)]);
  try {
    const page = await openTab(context, served.url);
    await Promise.all([shows(page, ".verdict", `All ${members} replicas vote`), shows(page, ".empty", "no block yet")]);
    await page.locator(".tag.primary").waitFor();
    const pages = {
      overview: "",
      blocks: "blocks",
      data: "data",
      key: "key/hello",
      members: "members",
      search: "search?text=hello",
    };
    return [...(await visit(page, `${members}-empty`, pages)), ...page.faults];
  } finally {
    for (const node of nodes) node.kill();
    await Promise.all([context.close(), served.stop(), ...ended]);
  }
}

/** Fails the test `t` if anything overflows or overlaps on a ledger with this many members. */
export async function checkLayout(t, browser, members) {
  const options = ["--open", "-n", String(members)];
  const empty = await Testnet.create({ options: [...options, "--first-rules"] });
  const found = await lookAtNoBlocks(browser, empty, members).finally(() => empty.stop());
  const net = await Testnet.start({ options });
  const [served, context] = await Promise.all([serve(net, "console"), profile(browser)]);
  t.after(() =>
    context
      .close()
      .then(served.stop)
      .then(() => net.stop()),
  );
  const pages = await fill(net);
  const page = await openTab(context, served.url);
  const lookAt = async (scene, pages) => found.push(...(await visit(page, `${members}-${scene}`, pages)));

  await lookAt("busy", pages);
  await go(page, "");
  await page.getByRole("switch").click();
  await Promise.all([shows(page, ".latest", "load/"), shows(page, "h2", "was agreed")]);
  await lookAt("busy", { overview: "" });

  await page.getByRole("switch").click();
  await page.locator(".replica:has(.tag.primary)").first().getByRole("button", { name: "Kill" }).click();
  await page.locator(".tag", { hasText: "Down" }).waitFor();
  await press(page, "Send a transaction");
  await shows(page, "h2", "became the primary");
  await lookAt("changed", { overview: "" });

  const running = (await net.connect().then((ledger) => ledger.status())).filter(({ status }) => status);
  for (const { index } of running.slice(-(members - 1) / 3)) await net.run("testnet", "kill", String(index));
  await shows(page, "h1", "Nothing commits");
  await lookAt("stalled", { overview: "", key: pages.key, members: pages.members });
  assert.deepEqual([...found, ...page.faults], []);

  // The search for overlaps can fail.
  await page.locator("h1").evaluate((title) => Object.assign(title.style, { marginBottom: "-30px", width: "200vw" }));
  assert.match((await page.evaluate(findOverlaps)).join(), /pixels wide.*lies on/);
}
