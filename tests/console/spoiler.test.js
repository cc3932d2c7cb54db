// One gateway sends nothing that is provably false, but tries to hide the truth, or to slow or stop the page.
import assert from "node:assert/strict";
import { test } from "node:test";
import { concatAll, utf8 } from "../../crates/client/js/src/format/bytes.js";
import { long, u64 } from "../../crates/client/js/src/format/layout.js";
import { statementBytes } from "../../crates/client/js/src/format/statement.js";
import { flip, refusal, silence } from "../../crates/client/js/test/support/proxy.js";
import { until } from "../../crates/client/js/test/support/testnet.js";
import { go, nextFrame, press, shows, verifiedHeight } from "./support/browser.js";
import { proxiedLedger } from "./support/proxied.js";

const { net, ledger, proxies, written, open } = await proxiedLedger();
const [{ height }, [liar]] = [written, proxies];

/** Makes `proxy` the only gateway that answers `method`, since a slow liar would not be heard. */
function onlyAnswers(proxy, method, lie) {
  for (const other of proxies) if (other !== proxy) other.before[method] = silence;
  proxy.lies[method] = lie;
}

/** Lets no member sign a list. Each gateway's own word has these `operators`. */
function unsigned(operators = []) {
  const rows = concatAll(operators.flatMap(({ key, name }) => [long(Uint8Array.of(0, 2, ...key)), long(utf8(name))]));
  for (const proxy of proxies) {
    proxy.before.ReadPages = ({ local }) => {
      if (!local) throw Object.assign(refusal("UNAVAILABLE", "node1 needs an upgrade"), { reason: "OLD_MEMBERS" });
    };
    proxy.lies.ReadPages = ({ pages }, { questions }) => {
      // The prefix of a question begins at its byte 10.
      const at = questions.findIndex((question) => question[10] === 0 && question[11] === 2);
      if (at >= 0) pages[at].rows = rows;
    };
  }
}

let lastIndex = 1_000_000n;
/** A VIEW-CHANGE event without a signature. */
function viewChange(member, view, atUs) {
  const statement = statementBytes("view-change", ledger.trust.genesis.id, 0n, u64(view), new Uint8Array(72));
  return { index: ++lastIndex, kind: "view-change", member, view, atUs, statement };
}

test("a gateway that keeps calls open never has all of the page's", async () => {
  const page = await open("verify");
  await page.evaluate(() => {
    const [plain, open] = [fetch, new Set()];
    globalThis.most = 0;
    globalThis.fetch = (url, options) => {
      const answer = plain(url, options);
      if (url.includes("/gateways/0/")) globalThis.most = Math.max(globalThis.most, open.add(answer).size);
      return answer.finally(() => open.delete(answer));
    };
  });
  for (const method of ["ReadPages", "GetHeaders"]) liar.before[method] = silence;
  await go(page, "search?text=pri");
  await shows(page, ".found", "price");
  assert.ok((await page.evaluate(() => globalThis.most)) < 3);
});

test("a claimed height does not make the page verify old blocks again", async () => {
  liar.lies.GetWaits = ({ status }) => void (status.certified = 2n ** 63n);
  const page = await open("");
  await until(async () => (await verifiedHeight(page)) === Number(height));
  let asked = 0;
  liar.before.GetHeaders = ({ fromHeight }) => void (asked += Number(fromHeight === height + 1n));
  await until(() => asked > 2);
});

test("a false oldest block and short answers hide no blocks", async () => {
  onlyAnswers(liar, "GetHeaders", (answer) => void ((answer.oldest = 2n ** 63n), answer.headers.splice(1)));
  const page = await open(`blocks?from=${height}`);
  await shows(page, "h2", `From ${height} down to 1`);
  assert.doesNotMatch(await page.locator(".page").innerText(), /keeps no blocks/);
});

test("blocks that are on their way are not called removed", async () => {
  for (const proxy of proxies) {
    proxy.before.GetHeaders = ({ fromHeight }) => {
      if (fromHeight > 0n && fromHeight < height) throw refusal("DATA_LOSS", "it is still fetching the block");
    };
    proxy.lies.GetHeaders = (answer) => void (answer.oldest = height);
    proxy.lies.GetOutcome = (answer) => Object.assign(answer, { receipt: null, unknown: { why: "later (Q0503)" } });
  }
  const pages = await Promise.all([`blocks?from=${height}`, `transaction/${written.txid}`].map(open));
  for (const page of pages) {
    await shows(page, ".notice", "The replicas are still fetching blocks");
    assert.doesNotMatch(await page.locator(".page").innerText(), /keeps no blocks|pruned/);
  }
  for (const proxy of proxies) proxy.reset();
  await press(pages[0], "Try again");
  await shows(pages[0], "h2", `From ${height} down to 1`);
});

test("a list that no members sign is one replica's word, and not green", async () => {
  unsigned();
  const page = await open("data");
  await shows(page, ".card:has(.reported)", /one replica’s word.*node1 needs an upgrade.*price/);
  assert.equal(await page.locator(".page .verified").count(), 0);
  assert.doesNotMatch(await page.locator(".page").innerText(), /"local"/);
});

test("a malformed key in a list does not stop the page", async () => {
  unsigned([{ name: "x", key: utf8("short") }]);
  const page = await open("members");
  await shows(page, ".notice", "Cannot show the operators.");
  await shows(page, ".lie", "end too early");
});

test("a view that throws leaves the navigation working", async () => {
  const page = await open("verify");
  await page.evaluate(() => void (Date.prototype.toISOString = () => JSON.parse("no")));
  await page.getByRole("link", { name: "Members" }).click();
  await shows(page, ".notice", "Cannot show this page.");
  await page.getByRole("link", { name: "Verify a file" }).click();
  await shows(page, "h1", "Verify a file");
  assert.ok(page.faults.splice(0).length > 0);
});

test("a list shows one page, however much the gateway sends", async () => {
  const operators = Array.from({ length: 11 }, (_, at) => ({
    name: "x".repeat(1000),
    key: new Uint8Array([...u64(BigInt(at)), ...new Uint8Array(24)]),
  }));
  unsigned(operators);
  const page = await open("members");
  await shows(page, ".card", "xxx");
  assert.ok((await page.locator(".card", { hasText: "xxx" }).textContent()).length < 4000);
  unsigned([...operators, { name: "y", key: new Uint8Array(32).fill(1) }]);
  await shows(await open("members"), ".lie", "more items than requested");
});

test("a finding quotes only the beginning of a long report", async () => {
  liar.lies.GetWaits = ({ status }) => void Object.assign(status, { state: "halted", why: "long ".repeat(20_000) });
  const page = await open("");
  await shows(page, ".notice", "long long");
  assert.ok((await page.locator(".replicas").textContent()).length < 10_000);
});

test("a replica of another ledger is not called a liar", async () => {
  liar.lies.GetWaits = ({ status }) => flip(status.ledgerId);
  onlyAnswers(liar, "GetHeaders", ({ headers }) => headers.forEach(({ header }) => flip(header.ledgerId)));
  await shows(await open("blocks"), ".lie", "node0 serves another ledger.");
});

test("invented view changes do not fill a lane", async () => {
  // With a new run, the console forgets these events after the test.
  liar.lies.GetActivity = (answer) => {
    const events = Array.from({ length: 200 }, () => viewChange(0, lastIndex, answer.nowUs));
    Object.assign(answer, { run: 1n, events });
  };
  const page = await open("");
  await page.locator(".mark").first().waitFor();
  assert.ok((await page.locator(".mark").count()) <= 64);
});

test("invented events neither hide nor change the diagram of a view change", async () => {
  const [{ status }] = await ledger.status();
  const [member, view, spoiler] = [status.primary, status.view, proxies[status.primary === 0 ? 1 : 0]];
  await net.run("testnet", "kill", String(member));
  await ledger.put("after", "the change");
  let answers = 0;
  spoiler.before.GetActivity = (request) => void (request.slot === 0n && (request.after = 0n));
  spoiler.lies.GetActivity = (answer, { slot }) => {
    if (slot > 0n) return;
    const { events, nowUs } = answer;
    const real = events.filter(({ kind }) => kind === "view-change");
    for (const event of events) event.reason &&= "misbehaviour";
    events.push(
      { index: ++lastIndex, kind: "suspicion", member, view, atUs: 1n, reason: "misbehaviour" },
      // True signatures under a false view, and false ones that seem too late to be checked.
      ...real.map((event) => ({ ...event, index: ++lastIndex, view: 98n })),
      { index: ++lastIndex, kind: "view-active", view: 99n, atUs: 0n },
      ...[1, 2, 3].map((asker) => viewChange(asker, 99n, nowUs + 2_000_000n)),
    );
    answer.run = 1n;
    answers++;
  };
  const page = await open("");
  await until(() => answers > 4);
  await press(page, "Last view change");
  await shows(page, "h2", /^How node\d became the primary/);
  await nextFrame(page);
  assert.doesNotMatch(await page.locator("figure").innerText(), /broken the protocol/);
  assert.equal(await page.locator(`[data-vote="suspicion ${member}"], .lie`).count(), 0);
});
