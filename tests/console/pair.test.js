// The console of a primary and a standby. The tests share one ledger, and run in order.
import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { Testnet } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, openTab, press, profile, shows } from "./support/browser.js";
import { serve } from "./support/console.js";
import { visit } from "./support/looks.js";

const net = await Testnet.start({ options: ["--open", "--standby"] });
const [served, browser, ledger] = await Promise.all([serve(net, "console"), launch(), net.connect()]);
const page = await openTab(await profile(browser), served.url);

afterEach(() => assert.deepEqual(page.faults, []));
after(() => Promise.all([browser.close(), served.stop()]).then(() => net.stop()));

const isAs = (name, role) =>
  page.getByRole("group", { name, exact: true }).locator(".tag", { hasText: role }).waitFor();
const looksRight = async (scene, pages = { overview: "" }) =>
  assert.deepEqual(await visit(page, `pair-${scene}`, pages), []);

test("in step, the page says which member may fail, and promises no failover", async () => {
  await shows(
    page,
    ".verdict",
    "node1 has every acknowledged write. node1 may fail. If node0 fails, the ledger stops.",
  );
  await Promise.all([isAs("node0", "Primary"), isAs("node1", "Standby"), shows(page, ".figures", "In step")]);
  await shows(page, ".notice", "Kill node0, and the ledger waits for it.");
  assert.match(
    await page.getByRole("button", { name: "Kill node0" }).getAttribute("title"),
    /node1 does not take over/,
  );
  assert.doesNotMatch(await page.locator("main").innerText(), /view change|replace/i);
});

test("a block has one signer", async () => {
  const { height, txid } = await ledger.put("doc", "1");
  await shows(page, "h2", `How block ${height} was committed`);
  const drawn = await page.locator("[data-vote]").evaluateAll((votes) => votes.map((vote) => vote.dataset.vote));
  assert.ok(drawn.includes("attest 0") && drawn.every((vote) => vote.endsWith(" 0")), String(drawn));
  const pages = { block: `blocks/${height}`, transaction: `transaction/${txid}` };
  for (const route of Object.values(pages)) {
    await go(page, route);
    await Promise.all([shows(page, ".verdict", "The primary, node0, signed"), shows(page, ".signers", "Standby")]);
  }
  await looksRight("in-step", { block: pages.block, overview: "" });
});

test("without the standby, the page says which writes are on one disk", async () => {
  await press(page, "Kill node1");
  await shows(page, ".tag", "Down");
  await ledger.put("doc", "2");
  await shows(page, ".verdict", /without the standby.*node0 commits alone. Writes after block \d+ are on one disk/);
  await press(page, "Start node1");
  await shows(page, ".figures", "In step");
});

test("without the primary, nothing commits", async () => {
  await press(page, "Kill node0");
  await shows(page, ".verdict", /The primary is away.*node1 cannot take over. If node0 is down, nothing commits/);
  await looksRight("primary-away");
  await press(page, "Start node0");
  await shows(page, ".figures", "In step");
});

test("a promotion swaps the two", async () => {
  await net.run("member", "promote", "--dir", "node1", "--key", "keys/operator.pem", "--timeout", "60s");
  await Promise.all([isAs("node1", "Primary"), isAs("node0", "Standby")]);
  await shows(page, ".verdict", "If node1 fails, the ledger stops.");
  await go(page, "members");
  await shows(page, ".card", /1\s+node1 became the primary/);
  await looksRight("promoted", { members: "members" });
});
