// Contracts, their calls and their changes, behind gateways that can lie. The tests run in order.
import assert from "node:assert/strict";
import { test } from "node:test";
import wabt from "wabt";
import { generateKey, hex, loadKey, utf8 } from "../../crates/client/js/src/node.js";
import { approval, assembleCounter, contractChange, upload } from "../../crates/client/js/test/support/contracts.js";
import { change, operatorOf } from "../../crates/client/js/test/support/roles.js";
import { until } from "../../crates/client/js/test/support/testnet.js";
import { go, press, search, shows } from "./support/browser.js";
import { visit } from "./support/looks.js";
import { proxiedLedger } from "./support/proxied.js";

const MARKUP = '<img src=x onerror=alert(1)><i id="planted">';
const LONG = "approvals-of-the-whole-committee";
const { deploy, pause, resume } = contractChange;

const { net, ledger, proxies, written, open } = await proxiedLedger();
const [operator, propose] = [ledger.withKey(await loadKey(await net.read("keys/operator.pem"))), await operatorOf(net)];
const { module, outcome: uploaded } = await upload(operator, await assembleCounter(wabt));

const everywhere = ({ height }) =>
  until(async () => (await ledger.status()).every(({ status }) => status?.certified >= height));

test("the page says how to begin, and then shows contracts and their calls", async () => {
  const page = await open("contracts");
  await shows(page, ".card:has(.verified)", /No contracts yet.*quorate contract new/);
  assert.deepEqual(await visit(page, "contracts", { none: "contracts" }), []);

  const { height } = await propose(deploy("counter", module));
  await propose(deploy(LONG, module), pause(LONG));
  const counter = ledger.contract("counter");
  await counter.call({ add: { amount: 1 } });
  const echoed = await counter.call(`o${MARKUP}\u202e${"long".repeat(60)}`);
  await everywhere(await counter.attempt("r"));
  await press(page, "Read again");
  await shows(page, ".card:has(.verified) .contracts", RegExp(`${LONG}.*Pausedcounter.*bytesblock ${height}running`));

  await search(page, "counter");
  await shows(page, ".card:has(.verified) .fields", hex(module.hash));
  await shows(page, ".card:has(.reported):not(:has(.verified))", /Committed2 callsFailed1 callFuel[1-9]/);
  await shows(page, ".calls", /rnoclientfailed.*o<img.*\\u\{202e\}.*\{"add":\{"amount":1\}\}1clientcommitted[1-9]/);
  assert.equal(await page.locator(".calls .reported").count(), 3);
  await page.locator(".calls a").nth(1).click();
  await shows(page, ".card:has(.verified)", /callcounter.*Requesto<img.*Output<img/);
  const pages = { call: `transaction/${echoed.txid}`, list: "contracts", one: "contract/counter" };
  assert.deepEqual(await visit(page, "contracts", pages), []);

  for (const [name, text] of [
    [LONG, "The replicas report no call"],
    ["nothing", "no contract with this name"],
    [encodeURIComponent(MARKUP), 'No contract can be named "<img'],
  ]) {
    await go(page, `contract/${name}`);
    await shows(page, "main", text);
  }
});

test("a replica that lists a false call is named, and the true calls appear", async () => {
  // The others list nothing until the lie is out, so the page reaches the liar whichever it asks first.
  for (const proxy of proxies) proxy.lies.GetContractCalls = (answer) => (answer.recent = []);
  proxies[0].lies.GetContractCalls = ({ recent }) => (recent[0].txid = written.txid);
  const page = await open("contract/counter");
  await shows(page, ".notice.fault", /node0 sent a false list of calls.*no call of this contract/);
  for (const proxy of proxies.slice(1)) proxy.reset();
  await go(page, "contracts");
  await go(page, "contract/counter");
  await shows(page, ".calls", /rno.*failed.*committed.*committed/);
});

test("uploads, proposals and a refused module are stated in words", async () => {
  const second = await generateKey();
  await propose(change.addOperator("second", second), change.setApprovals(2));
  const bad = (await upload(operator, utf8("no module"))).module;
  const proposal = await propose(deploy("counter", bad, module.hash), pause("counter"), resume(LONG, module.hash));
  await everywhere(proposal);
  const page = await open("members");
  const deeds = `upgradethe contract counter.*9 bytes.*${hex(bad.hash)}.*pausethe contract counter.*resume`;
  await shows(page, ".card:has(.verified)", RegExp(deeds));
  assert.deepEqual(await visit(page, "contracts", { proposal: `transaction/${proposal.txid}` }), []);
  await go(page, `transaction/${(await ledger.withKey(second).attemptPayload("members", approval(proposal))).txid}`);
  await shows(page, ".verdict", /The proposal was refused in block \d+\.The module is invalid/);
  await go(page, `transaction/${uploaded.txid}`);
  await shows(page, ".operations", /upload\d+ bytes of a contract’s code/);
});
