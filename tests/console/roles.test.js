// Applications, roles and budgets, on a private ledger whose role `default` allows nothing. The tests run in order.
import assert from "node:assert/strict";
import { after, afterEach, test } from "node:test";
import { generateKey, loadKey, op, publicKeyText } from "../../crates/client/js/src/node.js";
import { EVERYTHING, change, operatorOf, under } from "../../crates/client/js/test/support/roles.js";
import { EXAMPLES, Testnet, until } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, openTab, profile, search, shows } from "./support/browser.js";
import { serve } from "./support/console.js";
import { visit } from "./support/looks.js";

const MARKUP = '<img src=x onerror=alert(1)><i id="planted">';

const net = await Testnet.start({ options: ["--private"] });
await net.run("key", "new", "--out", "keys/acme.pem");
const key = await loadKey(await net.read("keys/acme.pem"));
const [ledger, acme, propose] = await Promise.all([net.connect(), net.connect({ key }), operatorOf(net)]);
const reading = [1, 2, 3].map((kind) => under(kind, "shared/", "r"));
const grants = [...reading, under(1, "acme/"), under(2, "orders", "w"), under(3, "acme/")];
const granted = await propose(
  change.addClient("shop", key),
  ...grants.map((grant) => change.allow("acme", grant)),
  change.give("acme", key),
  change.budget("acme", 20 * 1024),
  change.allow("auditor", { ...EVERYTHING, write: false }),
  change.give("auditor", net.key),
  change.allow(MARKUP, under(1, `${MARKUP}\u202e${"long/".repeat(30)}`, "r")),
  change.give(MARKUP, key),
  change.revoke("default", EVERYTHING),
  change.budget("default", 1024),
);
const own = await acme.put("acme/price", "7");
const foreign = await ledger.execute([op.get("globex/price")]);
const failed = await acme.attempt([op.put("acme/price", "8"), op.cas("acme/price", null, "0")]);

const [wide, narrow] = await Promise.all([serve(net, "console"), serve(net, "console", "--key", "keys/acme.pem")]);
const browser = await launch();
const page = await openTab(await profile(browser), wide.url);
const shop = `client/${publicKeyText(key.publicKey)}`;

afterEach(async () => {
  assert.deepEqual(page.faults, []);
  assert.equal(await page.locator("img, #planted").count(), 0);
});
after(async () => {
  await browser.close();
  await Promise.all([wide.stop(), narrow.stop()]);
  await net.stop();
});

const cardOf = (title) => page.locator(".card", { has: page.getByRole("heading", { name: title, exact: true }) });
const deeds = async (place) =>
  (await place.locator(".operations li").allInnerTexts()).map((text) => text.replace(/\s+/g, " "));
const ACME = ["read shared/* in kv", "write acme/* in kv", "append orders* in kv", "lock acme/* in kv"];

test("roles and their holders are green", async () => {
  await page.getByRole("link", { name: "Roles" }).click();
  await shows(page, ".card:has(.verified)", /Applications.*kvin the genesis/);
  await shows(page, ".card:has(.verified)", /default.*This role allows nothing.*1 KiB a day/);
  assert.deepEqual(await deeds(cardOf("acme")), ACME);
  assert.deepEqual(await deeds(cardOf("auditor")), ["read all applications"]);
  assert.match((await deeds(cardOf(MARKUP)))[0], /^read the state keys \\x01<img\\x20src.*\\xe2\\x80\\xaelong/);
  await cardOf("acme").getByRole("link", { name: "Open" }).click();
  await shows(page, ".card:has(.verified)", "20 KiB a day");
  await shows(page, ".card:has(.verified)", /Holders.*shop/);
  assert.equal(await page.locator(".page .reported").count(), 0);
});

test("a client's page shows what it may do, and its use", async () => {
  await cardOf("Holders").getByRole("link").click();
  await shows(page, ".card:has(.verified) .fields", /Rolesdefault, <img.*, acmeBudget20 KiB a dayUsed\d+ bytes$/);
  assert.deepEqual((await deeds(cardOf("What its roles allow"))).slice(0, 4), ACME);
  await page.getByRole("link", { name: MARKUP }).click();
  await shows(page, "h1", `Role ${MARKUP}`);
});

test("transactions state their changes, and a failed one its reason", async () => {
  await go(page, `transaction/${granted.txid}`);
  const said = await deeds(page);
  assert.deepEqual(
    said.slice(1, 5),
    ACME.map((text) => `propose to allow the role acme to ${text}`),
  );
  assert.match(said[5], /^propose to give the role acme to qpk1/);
  assert.deepEqual(said.slice(-2), [
    "propose to revoke from the role default the right to read and write all applications",
    "propose to set the budget of the role default to 1 KiB a day",
  ]);
  await go(page, `transaction/${failed.txid}`);
  await shows(page, ".verdict", "Q0412");
});

test("a narrow key sees its own data, and is told what it may not read", async () => {
  const tab = await openTab(await profile(browser), narrow.url);
  await shows(tab, ".latest", "1 transaction");
  for (const [route, selector, text] of [
    ["blocks", ".hint", /may not read what is in the blocks.*right to read all applications/],
    [`blocks/${own.height}`, ".hint", "may not read the transactions"],
    ["data", ".hint", "may not read the keys"],
    ["data/keys?prefix=acme/", ".keys", "acme/price"],
    ["key/acme/price", ".card:has(.verified) .whole", "7"],
    ["key/acme/price", ".card:has(.writes)", /put7.*This is the whole history/],
    ["key/globex/price", ".hint", /may not read this value.*globex\/price/],
    [`transaction/${own.txid}`, "h1", "Committed in block"],
    [`transaction/${foreign.txid}`, ".hint", "may not read this transaction"],
    [shop, ".operations", "acme/*"],
    ["members", ".rows", "shop"],
  ]) {
    await go(tab, route);
    await shows(tab, selector, text);
    assert.equal(await tab.locator(".notice.fault").count(), 0, route);
  }
  await search(tab, "acme/price");
  await shows(tab, ".whole", "7");
  const pages = { overview: "", blocks: "blocks", block: `blocks/${own.height}`, data: "data", key: "key/acme/price" };
  assert.deepEqual([...(await visit(tab, "narrow", pages)), ...tab.faults], []);
  await tab.close();
});

test("an exhausted budget and a waiting proposal appear, and nothing overflows", async () => {
  await acme.put("acme/large", new Uint8Array(30_000));
  await propose(change.addOperator("second", await generateKey()), change.setApprovals(2));
  const { height } = await propose(...reading.map((grant) => change.revoke("acme", grant)), change.take("acme", key));
  await until(async () => (await ledger.status()).every(({ status }) => status.executed >= height));
  await go(page, shop);
  await shows(page, ".tag.warning", "Exhausted");
  await go(page, "members");
  await shows(
    page,
    ".card:has(.verified)",
    /revokefrom the role acme the right to read shared\/\* in kvtakethe role acme/,
  );
  const pages = {
    roles: "roles",
    role: "role/acme",
    long: `role/${encodeURIComponent(MARKUP)}`,
    client: shop,
    members: "members",
    granted: `transaction/${granted.txid}`,
    failed: `transaction/${failed.txid}`,
  };
  assert.deepEqual(await visit(page, "roles", pages), []);
});

test("the page of data appears once operators add kv", async (t) => {
  const tokens = await Testnet.start({ program: EXAMPLES, options: ["--app", "tokens"] });
  const served = await serve(tokens, "console");
  t.after(() => served.stop().then(() => tokens.stop()));
  const tab = await openTab(await profile(browser), served.url);
  await go(tab, "data");
  await shows(tab, ".verdict", "whose state the console cannot read");
  await (
    await operatorOf(tokens)
  )(change.addApplication("kv"));
  await shows(tab, "h2", "Set a key");
  await go(tab, "roles");
  await shows(tab, ".card:has(.verified)", "tokensin the genesiscoordadded by operatorskvadded by operators");
  assert.deepEqual(tab.faults, []);
  await tab.close();
});
