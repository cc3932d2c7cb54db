// The pages other than the overview, on a private ledger. The tests share it, and run in order.
import assert from "node:assert/strict";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { after, afterEach, test } from "node:test";
import { generateKey, op, publicKeyText } from "../../crates/client/js/src/node.js";
import { ReaderKey, disclose, seal, sealDetached } from "../../crates/client/js/src/sealed.js";
import { Testnet, until } from "../../crates/client/js/test/support/testnet.js";
import { go, launch, openTab, press, profile, search, shows } from "./support/browser.js";
import { serve, within } from "./support/console.js";

const MARKUP = '<img src=x onerror=alert(1)><i id="planted">';

const net = await Testnet.start({ options: ["--private", "--checkpoint-every", "16"] });
const served = await serve(net, "console");
const ledger = await net.connect();
const browser = await launch();
const page = await openTab(await profile(browser), served.url);
const operate = (...args) => net.run(...args, "--key", "keys/operator.pem");

afterEach(async () => {
  assert.deepEqual(page.faults, []);
  assert.equal(await page.locator("img, #planted").count(), 0);
});
after(() =>
  browser
    .close()
    .then(served.stop)
    .then(() => net.stop()),
);

const choose = (file) => page.locator("input[type=file]").setInputFiles(file);
const file = (name, contents) => ({ name, mimeType: "application/json", buffer: Buffer.from(contents) });
const rows = (kind) => page.locator(`.rows.${kind} a`).allInnerTexts();

test("the page writes with the key file that the user picks, which no request carries", async () => {
  await page.getByRole("link", { name: "Send a transaction" }).click();
  await shows(page, "h2", "Set a key");
  await choose(net.path("genesis.toml"));
  await shows(page, ".failure", /genesis/);
  const bodies = [];
  page.on("request", (request) => bodies.push(request.postDataBuffer() ?? Buffer.alloc(0)));
  await choose(net.path("keys/client.pem"));
  await shows(page, "form", "Signs with client.pem");
  await page.getByLabel("Key", { exact: true }).fill("invoice/17");
  await page.getByLabel("Value").fill("100");
  await press(page, "Send");
  await shows(page, "h1", "Committed in block");
  await shows(page, ".fields", /Senderclient qpk1/);
  assert.equal(await net.run("kv", "get", "invoice/17"), "100");
  const pem = (await net.read("keys/client.pem")).split("\n")[1];
  assert.ok(!bodies.some((body) => body.includes(pem) || body.includes(Buffer.from(pem, "base64").subarray(-32))));
});

test("search finds each kind of thing", async () => {
  const { txid, height } = await ledger.execute([
    op.append("payments", "first"),
    op.acquire("nightly", new Uint8Array(16), 600_000, "worker 7"),
  ]);
  const found = [
    [` ${String(txid).toUpperCase()} `, "h1", `Committed in block ${height}`],
    [String(height), "h1", `Block ${height}`],
    ["invoice/17", ".whole", "100"],
    ["payments", ".writes", /entry 0first/],
    ["nightly", ".fields", "worker 7"],
    ["client", ".fields", publicKeyText(net.key.publicKey)],
    [publicKeyText((await generateKey()).publicKey), ".fields", /May readno/],
    ["invoice/", ".found", "invoice/17"],
    ["999999", "h2", "No matches"],
    ["ab".repeat(32), "main:has(h1:has-text('abab')) h2", "No matches"],
  ];
  for (const [text, selector, expected] of found) {
    await search(page, text);
    await shows(page, selector, expected);
  }
  await page.getByRole("link", { name: "Prove that no such key exists" }).click();
  await shows(page, ".card:has(.verified)", "The key has no value");
});

test("each link shows its round trip, rate and loss", async () => {
  await go(page, "members");
  await shows(page, ".hearing", /[\d.]+ ms\s*[\d.]+ Mbit\/s\s*[\d.]+% loss/);
});

test("the keyboard alone leads from the search to a proof", async () => {
  await go(page, "members");
  await page.keyboard.press("/");
  await page.keyboard.type("invoice/17\n");
  await shows(page, "footer", "This is the whole history");
  for (let tabs = 0; !(await page.locator(".writes a:focus").count()); tabs++) {
    assert.ok(tabs < 10, "Tab does not reach the history");
    await page.keyboard.press("Tab");
  }
  await page.keyboard.press("Enter");
  await shows(page, ".tag.verified", "checks passed");
});

test("lists and histories go on page by page", async () => {
  for (let count = 1; count <= 25; count++)
    await ledger.execute([op.put("count", String(count)), op.put(`item/${100 + count}`, "")]);
  await go(page, "data/keys?prefix=item/");
  assert.equal((await rows("keys")).length, 20);
  await page.getByRole("link", { name: "Next" }).click();
  await shows(page, ".keys a", "item/121");
  assert.equal((await rows("keys")).length, 5);

  await go(page, "key/count");
  await press(page, "Search further back");
  await shows(page, "footer", "This is the whole history");
  const values = await page.locator(".writes .value").allInnerTexts();
  assert.deepEqual(
    values.map(Number),
    Array.from({ length: 25 }, (_, at) => 25 - at),
  );

  await go(page, "blocks");
  const last = parseInt((await rows("blocks")).at(-1));
  await page.getByRole("link", { name: "Older" }).click();
  await shows(page, "h2", `From ${last - 1} down to 1`);
  await page.reload();
  await shows(page, "h2", `From ${last - 1} down to 1`);
});

test("keys, values and names with markup stay text", async () => {
  const key = await generateKey();
  await operate("client", "add", MARKUP, publicKeyText(key.publicKey));
  const all = [
    op.put(MARKUP, MARKUP),
    op.append(MARKUP, MARKUP),
    op.acquire(MARKUP, new Uint8Array(16), 600_000, MARKUP),
  ];
  const { txid, height } = await ledger.withKey(key).execute(all);
  const name = encodeURIComponent(MARKUP);
  const routes = [
    "",
    "blocks",
    `blocks/${height}`,
    `transaction/${txid}`,
    "data",
    "data/topics",
    "data/leases",
    `key/${name}`,
    `topic/${name}`,
    `lease/${name}`,
    "members",
    `client/${publicKeyText(key.publicKey)}`,
    `search?text=${name}`,
  ];
  for (const route of routes) {
    await go(page, route);
    await shows(page, ".page", MARKUP);
    assert.equal(await page.locator("img, #planted").count(), 0, route);
  }
  await assert.rejects(
    page.evaluate((text) => void (document.body.innerHTML = text), MARKUP),
    /TrustedHTML/,
  );
  page.faults = [];
});

test("hidden characters are escaped, and other bytes are hex", async () => {
  await ledger.execute([
    op.put("z\u202egpj.exe", "a\0b\nc 👩‍💻"),
    op.put(Uint8Array.of(0x7a, 0xff), Uint8Array.of(0xc3)),
  ]);
  await go(page, "data/keys?prefix=z");
  assert.deepEqual(await page.locator(".keys code").allTextContents(), [
    "z\\u{202e}gpj.exe",
    "a\\u{0}b\\nc 👩‍💻",
    "0x7aff",
    "0xc3",
  ]);
  await page.getByRole("link", { name: "0x7aff" }).click();
  await shows(page, ".whole", "0xc3");
});

test("the page follows a change of members, and proves a receipt across it", async () => {
  await go(page, "members");
  await operate("member", "rotate", "--dir", "node2", "--wait");
  await shows(page, ".rows", /1.node2 got new keys/);
  await shows(page, "h2", "Members of epoch 1");
  await go(page, `transaction/${(await ledger.put("epoch", "1")).txid}`);
  await shows(page, ".proof", "The members have changed once since the pinned genesis");
});

test("sealed values are marked, and a disclosure shows one as text", async () => {
  const [reader, author] = [ReaderKey.generate(), await generateKey()];
  const readers = [reader.public];
  await operate("client", "add", "author", publicKeyText(author.publicKey));
  const stored = await seal(ledger.withKey(author), MARKUP, { key: "deal/17", readers });
  const detached = await sealDetached(ledger, "Ann", { topic: "people", readers });
  const { receipt } = await ledger.execute([op.put("deal/17", stored), op.append("people", detached.stored)]);
  await go(page, "data/keys?prefix=deal");
  await shows(page, ".rows .sealed", `claims the author ${publicKeyText(author.publicKey).slice(0, 8)}`);

  await go(page, "verify");
  const text = (await disclose(ledger, receipt, [reader], { operation: 0, wholeTransaction: true })).toFile();
  await choose(file("other.json", text.replace('"value": "3c', '"value": "3d')));
  await shows(page, "[role=alert]", /other.json proves no value.* not those that the author/);
  await choose(file("deal.json", text));
  await shows(page, "h1", /^This sealed value was written in block/);
  await shows(page, ".whole", MARKUP);
  await shows(page, ".notice", "The sender is not the author");
  await shows(page, ".sealed", "Sealed for 1 reader");
  await shows(page, ".sealed", "Sealed and detached, 178");

  await operate("client", "remove", "author");
  const read = await ledger.execute([op.get("deal/17")]);
  await go(page, "blocks");
  await go(page, "verify");
  await choose(file("read.json", (await disclose(ledger, read.receipt, [reader])).toFile()));
  await shows(page, ".notice", "A read does not prove who wrote the value");
  await shows(page, ".card", /author .*\(removed in block/);
});

test("proof files of every kind verify while all replicas are down", async () => {
  const expired = await (await net.connect({ validForMs: 200 })).sign([op.put("late", "x")]);
  await until(async () => (await ledger.put("tick", "")).timeMs > expired.transaction.validUntilMs);
  const proofs = [
    [(await ledger.put("hello", "world")).receipt, /^Committed in block/],
    [(await ledger.attempt([op.cas("hello", "moon", "sun")])).receipt, /^Failed in block/],
    [(await ledger.get("hello")).proof, /^The key had this value/],
    [(await ledger.get("absent")).proof, /^The key had no value/],
    [(await ledger.topic("payments")).proof, /^The topic had 1 entry/],
    [(await ledger.lease("nightly")).proof, /^The lease was held/],
    [(await ledger.rights(net.key.publicKey)).proof, /^The key could write/],
    [(await ledger.submit(expired)).proof, /^Expired, and never executed/],
  ];
  await writeFile(net.path("receipt.json"), proofs[0][0].toFile());
  await net.run("kv", "list", "invoice/17", "--receipt", "list.json");
  await net.run("history", "invoice/17", "--receipt", "history.json");
  for (const node of ["0", "1", "2", "3"]) await net.run("testnet", "kill", node);
  await page.goto(`${served.origin}/#/`);
  await page.reload();
  await shows(page, "h1", "No replica answers");

  const dataTransfer = await page.evaluateHandle((text) => {
    const files = new DataTransfer();
    files.items.add(new File([text], "receipt.json"));
    return files;
  }, proofs[0][0].toFile());
  await page.dispatchEvent("main", "drop", { dataTransfer });
  await shows(page, "h1", /^Committed in block/);
  for (const [proof, title] of proofs.toReversed()) {
    await choose(file("proof.json", proof.toFile()));
    await shows(page, "h1", title);
    await shows(page, ".tag.verified", "checks passed");
  }
});

test("a members' statement shows its range, rows and signers, and is called no Merkle proof", async () => {
  for (const [given, title, row] of [
    ["list.json", /^Members state that this range had 1 key as of block/, /invoice\/17100block/],
    ["history.json", /^Members state that the key had 1 change as of block/, /put in block \d+100qpk1/],
  ]) {
    await choose(net.path(given));
    await shows(page, "h1", title);
    await shows(
      page,
      ".verdict",
      /node\d, node\d.* and node\d signed this. It is the members’ statement, not a Merkle proof/,
    );
    await shows(page, ".fields", /(Prefix|Key)invoice\/1.*As of block.*Time.*UTC/);
    await shows(page, ".rows", row);
  }
  const statement = JSON.parse(await net.read("list.json"));
  statement.answers[0].pages[0].rows = "";
  await choose(file("short.json", JSON.stringify(statement)));
  await shows(page, "[role=alert]", /short.json proves nothing/);
});

test("a damaged, foreign or huge file gets a quick message that names the cause", async (t) => {
  const text = await net.read("receipt.json");
  const { receipts } = JSON.parse(
    await readFile(new URL("../../docs/reference/vectors/receipts.json", import.meta.url), "utf8"),
  );
  await writeFile(net.path("huge.json"), text);
  await truncate(net.path("huge.json"), 2 ** 30);
  const files = [
    [file("cut.json", text.slice(0, -200)), /cut.json cannot be checked. The file is damaged/],
    [file("empty.json", ""), /empty.json cannot be checked.* empty/],
    [file("twice.json", text.replace('"index"', '"index": 0, "index"')), /twice.json cannot be checked.*"index"/],
    [file("deep.json", '{"a":'.repeat(100_000)), /deep.json cannot be checked.* (deep|nest)/],
    [
      file("forged.json", text.replace(/"time_ms": \d/, '"time_ms": 9')),
      /forged.json proves nothing.* valid signatures of 0/,
    ],
    [file("foreign.json", receipts[0].text), /foreign.json belongs to another ledger/],
    [file(`${MARKUP}.json`, MARKUP), /<img.* cannot be checked. This is not a proof file/],
    [net.path("genesis.toml"), /genesis.toml cannot be checked.* is a genesis/],
    [net.path("huge.json"), /huge.json cannot be checked. It has 1,024 MiB/],
  ];
  for (const [given, message] of files) {
    await within(t, 2000, () => choose(given).then(() => shows(page, "[role=alert]", message)));
    assert.equal(await page.locator(".verified, .seal").count(), 0);
  }
});
