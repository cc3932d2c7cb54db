// Long transactions, values and lists: all that is proven can be read. The tests share a ledger, and run in order.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { after, afterEach, test } from "node:test";
import { generateKey, hex, op } from "../../crates/client/js/src/node.js";
import { approve } from "../../crates/client/js/test/support/contracts.js";
import { change, operatorOf, proposeAs } from "../../crates/client/js/test/support/roles.js";
import { Testnet } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, nextFrame, openTab, profile, shows } from "./support/browser.js";
import { serve, within } from "./support/console.js";
import { visit } from "./support/looks.js";

const net = await Testnet.start({ options: ["-n", "1", "--allow-crash-only"] });
const [served, ledger, browser] = await Promise.all([serve(net, "console"), net.connect(), launch()]);
const page = await openTab(await profile(browser), served.url);

afterEach(() => assert.deepEqual(page.faults, []));
after(() =>
  browser
    .close()
    .then(served.stop)
    .then(() => net.stop()),
);

const many = (length, make) => Array.from({ length }, (_, at) => make(at));
const texts = (selector) => page.locator(selector).allTextContents();
const numbers = (selector) =>
  page.locator(selector).evaluateAll((rows) => rows.map((row) => Number(row.dataset.number)));
const unfold = (name) =>
  page
    .locator(`button:text-is("${name}")`)
    .first()
    .click()
    .then(() => nextFrame(page));

async function open(operations) {
  const route = `transaction/${(await ledger.attempt(operations)).txid}`;
  await go(page, route);
  return route;
}

test("a receipt shows the last word at once, and all 1,024 operations on request", async (t) => {
  const lines = many(1022, (at) => op.put(`line/${at}`, `{"item":${at},"unit":"kg"}`));
  await open([op.put("invoice/17", "PAID"), ...lines, op.put("invoice/17", "CANCELLED")]);
  assert.deepEqual(await texts(".overridden"), ["putinvoice/17Overridden by #1023to PAID"]);
  await shows(page, ".operations li:last-child", "CANCELLED");
  await shows(page, ".fold", "21 of 1,024 operations");
  await within(t, 3000, () => unfold("Show all"));
  assert.deepEqual(await numbers(".operations li"), many(1024, Number));

  await go(page, "key/line/700");
  await page.locator(".writes a").click();
  await shows(page, ".operations li", '"item": 700');
});

test("only operations that took effect override, and a late failure is in sight", async () => {
  const [holder, other] = [new Uint8Array(16), new Uint8Array(16).fill(1)];
  const route = await open([
    ...[op.put("a", "1"), op.expire("a", 90_500), op.cas("a", "1", "2"), op.get("a")],
    ...[op.append("a", "1"), op.append("a", "2"), op.acquire("a", holder, 60_000), op.release("a", other)],
    ...[op.acquire("b", holder, 60_000), op.release("b", holder)],
    ...[op.putIfAbsent("b", "1"), op.delete("b"), op.delete("b"), op.put("c", "1"), op.expire("c", 3_600_000)],
  ]);
  assert.deepEqual(await numbers(".overridden"), [0, 1, 8, 10]);
  await shows(page, "[data-number='1']", "Overridden by #2after 1 min 30 s 500 ms");
  await shows(page, "[data-number='13']", "Set to expire by #14");
  assert.deepEqual(await visit(page, "reading", { overridden: route }), []);

  await open([...many(50, () => op.put("a", "3")), op.cas("a", "4", "5")]);
  await shows(page, "[data-number='50'] .failure", "found 3");
  assert.deepEqual(await numbers(".overridden"), []);
});

test("JSON says what was written, and a cas marks its changes", async () => {
  const stops = JSON.stringify(many(30, (at) => `port ${at}`));
  const record = (state, id) =>
    `{"state":"${state}","שם":"דן","note":"<img src=x>\u202e","stops":${stops},"id":1,"id":${id}}`;
  const [before, next] = [record("loaded", "9007199254740992"), record("delivered", "9007199254740993")];
  await ledger.put("shipment", before);
  const route = await open([op.cas("shipment", before, next)]);
  assert.deepEqual(await texts("del mark"), ["loaded", "9007199254740992"]);
  assert.deepEqual(await texts("ins mark"), ["delivered", "9007199254740993"]);
  await unfold("Show both values in full");
  await shows(page, ".whole", "port 15");
  await unfold("Hide the two values");
  assert.deepEqual(await visit(page, "reading", { cas: route, json: "key/shipment" }), []);

  assert.match(
    (await texts(".whole"))[0],
    /"<img src=x>\\u\{202e\}",\n.*\n {2}"id": 1,\n {2}"id": 9007199254740993\n\}$/s,
  );
  const [name, value] = await page.locator(".whole bdi").evaluateAll((all) => all.map((one) => one.offsetLeft));
  assert.ok(name < value, "a name stands before its value");
  await unfold("Show raw text");
  assert.deepEqual(await texts(".whole"), [next.replace("\u202e", "\\u{202e}")]);

  await open([op.put("space", "[1,2]"), op.cas("space", "[1,2]", "[1, 2]")]);
  assert.deepEqual(await texts("del, ins"), ["[1,2]", "[1, 2]"]);
});

test("the longest keys and values can be read to their ends, and saved", async (t) => {
  const key = new Uint8Array(1024).fill(255);
  for (const [value, end] of [
    [JSON.stringify(many(12_000, (id) => ({ id }))), '"id": 11999\n  }\n]'],
    [`${"a\tb\r\n".repeat(20_000)}\\the end`, "a\\tb\\r\n\\\\the end"],
    [JSON.stringify(Array(500).fill("שם")), `[\n${'  "שם",\n'.repeat(499)}  "שם"\n]`],
    [new Uint8Array(250_000).fill(200).with(-1, 1), "c801"],
  ]) {
    await open([op.put(key, value)]);
    assert.deepEqual(await texts(".operations .name"), [`0x${hex(key)}`]);
    await shows(page, ".whole", /KiB in all$/);
    const [saved] = await Promise.all([page.waitForEvent("download"), unfold("Save")]);
    assert.ok((await readFile(await saved.path())).equals(Buffer.from(value)));
    await within(t, 3000, () => unfold("Show the whole value"));
    assert.equal((await texts(".whole"))[0].slice(-end.length), end);
  }
  await unfold("Show bytes");
  await unfold("Show the whole value");
  assert.equal(JSON.parse((await texts(".bytes .whole"))[0]).schema, "quorate.receipt.v1");
});

test("a void transaction opens on the page of its block", async () => {
  const { height } = await ledger.put("late", "never stored");
  // Only a race makes a real one.
  await page.evaluate(async () => {
    const { Ledger, Result } = await import("/sdk/index.js");
    const { block } = Ledger.prototype;
    Ledger.prototype.block = async function (...args) {
      const [first] = (await block.apply(this, args)).transactions;
      return { transactions: [{ ...first, result: new Result("void", undefined, 2) }] };
    };
  });
  await go(page, `blocks/${height}`);
  await page.locator(".transactions a").click();
  await shows(page, ".card", /is void, and did none of this.*never stored.*expired/);
  await unfold("Show all fields");
  await shows(page, ".fields", /Valid until.*Payload.*never stored/);
  await page.reload();
});

test("a proposal shows all its changes, and counts approvals as the command does", async () => {
  const propose = await operatorOf(net);
  const keys = await Promise.all(many(3, () => generateKey()));
  const [leaver, ...others] = keys.map((key) => ledger.withKey(key));
  await propose(...keys.map((key, at) => change.addOperator(`operator${at}`, key)), change.setApprovals(3));
  const waiting = await propose(...many(30, (at) => change.budget(`role${at % 29}`, 1025 + at)));
  await approve(leaver, waiting);
  async function agree(approvals) {
    const { proposals } = JSON.parse(await net.run("-o", "json", "proposal", "list"));
    assert.deepEqual(
      proposals.map((one) => one.approvals),
      [approvals],
    );
    await go(page, "verify");
    await go(page, "members");
    await shows(page, ".aside-note", `has ${approvals} of 3 approvals`);
  }
  await agree(2);
  const removal = await propose(change.removeOperator(keys[0]));
  for (const operator of others) await approve(operator, removal);
  await agree(1);
  await unfold("Show all approvers");
  await shows(page, ".rows", "No longer counts");
  await unfold("Show all keys");
  assert.deepEqual(await visit(page, "reading", { proposal: "members" }), []);
  assert.deepEqual(await numbers(".overridden"), [0]);
  await unfold("Show all");
  await shows(page, ".operations", "role25 to 1,050 bytes a day");

  for (const [index, operator] of others.entries())
    for (let at = 0; at < 4; at++) await proposeAs(operator)(change.budget(`more${index}`, at + 1));
  for (let at = 0; at < 2; at++) await propose(change.budget("more", at + 1));
  await page.reload();
  await unfold("Next");
  await shows(page, "footer", /^quorate proposal list.*First$/);
  assert.equal(await page.locator(".aside-note").count(), 1);
});
