// Proxies falsify the gateways' answers. With one liar, the page names it and shows the truth. With only liars, nothing
// false turns green.
import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8 } from "../../crates/client/js/src/node.js";
import { flip, refusal } from "../../crates/client/js/test/support/proxy.js";
import { until } from "../../crates/client/js/test/support/testnet.js";
import { go, press, shows, verifiedHeight } from "./support/browser.js";
import { proxiedLedger } from "./support/proxied.js";

const { proxies, written, open } = await proxiedLedger();
const { txid, height } = written;

const green = (page) => page.locator(".verified, .seal, .check, .signed");

const KEY = { route: "key/price", truth: (page) => shows(page, ".card:has(.verified) .whole", /^true$/) };
const RECEIPT = { route: `transaction/${txid}`, truth: (page) => shows(page, "h1", `Committed in block ${height}.`) };
const BLOCKS = {
  route: "blocks",
  truth: (page) => shows(page, ".card:has(.verified) a", new RegExp(`^${height}put price1`)),
};
const BLOCK = { route: `blocks/${height}`, truth: (page) => shows(page, ".card:has(figure)", "Signatures verified") };

const LIES = {
  value: {
    ...KEY,
    method: "ProveState",
    what: "value",
    check: /not the one in the state/,
    lie: ({ leaves: [leaf] }) => leaf.value?.set(utf8("fake"), leaf.value.length - 4),
  },
  result: {
    ...RECEIPT,
    method: "GetOutcome",
    what: "receipt",
    check: /result is not the one/,
    lie: ({ receipt }) => flip(receipt.result),
  },
  header: {
    ...BLOCKS,
    method: "GetHeaders",
    what: "header",
    check: /for another header/,
    lie: ({ headers }) => headers.at(-1).header.txCount++,
  },
  signature: {
    ...RECEIPT,
    method: "GetOutcome",
    what: "receipt",
    check: /valid signatures of [12] member/,
    lie: ({ receipt }) => receipt.certificate.votes.slice(0, 2).forEach((vote) => flip(vote.signature, 0)),
  },
  vote: {
    ...BLOCK,
    method: "GetActivity",
    what: "vote",
    check: /signature of member \d on its [A-Z-]+ is not valid/,
    lie: ({ votes }) => votes.forEach((vote) => flip(vote.signature, 0)),
  },
  "read mark": { ...KEY, method: "GetMark", what: "read mark", check: /mark/, lie: (mark) => mark.executed-- },
};

/** Longer than the page waits for an answer. */
const VISIT_MS = 12_000;

/**
 * Opens `route`, and visits it again until `hasHappened`. A visit asks each gateway once. On a busy machine, that call
 * can time out, or the console refuses it because the gateway's last report was late.
 */
async function visitUntil(route, hasHappened, beforeNextVisit = () => {}) {
  const page = await open(route);
  let visited = Date.now();
  await until(async () => {
    if (await hasHappened(page)) return true;
    if (Date.now() < visited + VISIT_MS) return false;
    await go(page, "members");
    beforeNextVisit();
    visited = Date.now();
    await go(page, route);
  }, String(hasHappened));
  return page;
}

for (const [name, { route, truth, method, what, check, lie }] of Object.entries(LIES)) {
  test(`the page names the gateway that falsifies a ${name}, and shows the truth`, async () => {
    const [liar, ...honest] = proxies;
    // The honest ones answer later, or the page might never read the lie.
    let [hasLied, held] = [false, 0];
    liar.lies[method] = (answer, request) => {
      lie(answer);
      hasLied ||= request.slot !== 0n;
    };
    async function hold(request) {
      if (hasLied || request.slot === 0n) return;
      // The page has three calls open at most, and asks the liar last if that was slow once.
      if (++held > 2) throw refusal("UNAVAILABLE", "ask the liar first");
      await until(() => hasLied);
    }
    for (const proxy of honest) proxy.before[method] = hold;
    const forgetHeld = () => (held = 0);
    const page = await visitUntil(route, () => hasLied, forgetHeld);
    await Promise.all([truth(page), shows(page, ".lie", `node0 sent a false ${what}.`)]).catch(async (cause) => {
      const text = await page.locator("body").innerText();
      throw new Error(`lied: ${hasLied}, held calls: ${held}, the page says: ${text}`, { cause });
    });
    assert.match(await page.locator(".lie").innerText(), check);
    await press(page, "Show the false answer");
    await shows(page, ".lie pre", /signature/);
    await page.getByRole("link", { name: "Members" }).click();
    await shows(page, "main:has(h1:text('members')) .lie", "node0 sent a false");
  });

  test(`if all gateways falsify a ${name}, nothing false is green`, async () => {
    for (const proxy of proxies) proxy.lies[method] = lie;
    const page = await visitUntil(route, async (page) => (await page.locator(".lie").count()) === proxies.length);
    if (name === "vote") {
      await shows(page, "h2", "1 transaction");
      assert.equal(await page.locator("figure").count(), 0);
    } else if (name === "read mark") {
      await shows(page, ".notice", "This may be out of date");
      assert.doesNotMatch(await page.locator(".page").innerText(), /quorum confirmed|^Now$/m);
    } else {
      await shows(page, ".page", "Cannot show");
      assert.equal(await green(page).count(), 0);
      assert.doesNotMatch(await page.locator(".page").innerText(), /fake|Committed/);
    }
  });
}

test("a false list is not shown", async () => {
  for (const proxy of proxies) proxy.lies.ReadPages = ({ pages }) => void (pages[0].rows = null);
  const page = await open("data");
  await shows(page, ".lie", "sent a false list.");
  await shows(page, ".notice", "Cannot show the keys.");
  assert.equal(await green(page).count(), 0);
});

test("replayed blocks do not lower the verified height, which shows its age", async () => {
  const page = await open("");
  await until(async () => (await verifiedHeight(page)) === Number(height));
  let replays = 0;
  for (const proxy of proxies) {
    proxy.lies.GetWaits = ({ status }) => void (status.certified += 1000n);
    proxy.lies.GetHeaders = (answer) => void (replays++, answer.headers.splice(-2));
  }
  await until(() => replays > proxies.length);
  await shows(page, ".figures small", /\d (s|min) old$/);
  assert.equal(await verifiedHeight(page), Number(height));
});

test("a report stays with the address that sent it, whatever name it claims", async () => {
  proxies[3].lies.GetWaits = ({ status }) =>
    void Object.assign(status, { node: "node1", member: 1, executed: 777_777n, view: 99n });
  const page = await open("");
  await page.getByRole("group", { name: "node3" }).getByText("777,777").waitFor();
  assert.doesNotMatch(await page.getByRole("group", { name: "node1" }).innerText(), /777/);
  assert.notEqual(await page.locator(".figures dd").last().innerText(), "99");
});

test("a gateway's error texts and reports add no element", async () => {
  const markup = '<img src=x onerror=alert(1)><b id="planted">';
  for (const proxy of proxies) {
    proxy.before.ReadPages = () => Promise.reject(refusal("INTERNAL", `${markup}\u202e`));
    proxy.lies.GetWaits = ({ status }) => void Object.assign(status, { state: "halted", why: markup });
  }
  for (const route of ["data", ""]) {
    const page = await open(route);
    await shows(page, ".notice", markup);
    assert.equal(await page.locator("img, #planted").count(), 0);
    assert.ok(!(await page.locator("main").textContent()).includes("\u202e"));
  }
});
