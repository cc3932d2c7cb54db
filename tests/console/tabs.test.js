// All tabs share six connections to the console, and one round of status calls.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Testnet, until } from "../../crates/client/js/test/support/testnet.js";
import { launch, openTab, profile, search, shows } from "./support/browser.js";
import { serveThroughProxies, within } from "./support/console.js";

const net = await Testnet.start();
const served = await serveThroughProxies(net);
const browser = await launch();
const context = await profile(browser, { viewport: { width: 800, height: 500 } });
after(() =>
  browser
    .close()
    .then(served.stop)
    .then(() => net.stop()),
);

/** How many status calls a second one gateway gets, over its next twelve. */
async function statusRate() {
  const calls = () =>
    served.proxies[1].calls.filter((method) => method === "GetWaits" || method === "GetStatus").length;
  const [start, first] = [performance.now(), calls()];
  await until(() => calls() >= first + 12);
  return ((calls() - first) * 1000) / (performance.now() - start);
}

test("ten tabs cause no more status calls than one, and a search answers beside a paused replica", async (t) => {
  await net.run("kv", "put", "needle", "found");
  const page = await openTab(context, served.url);
  await shows(page, "h2", "was agreed");
  const alone = await statusRate();
  for (let tab = 1; tab < 10; tab++) await shows(await openTab(context, served.origin), "h2", "was agreed");
  const together = await statusRate();
  t.diagnostic(`${alone.toFixed(1)} status calls a second with one tab, ${together.toFixed(1)} with ten`);
  // The console polls four times a second. One call more may fall into the time that is measured.
  assert.ok(together < 4.5, `${together} calls a second`);

  await net.run("testnet", "pause", "0");
  await page.bringToFront();
  await within(t, 3000, async () => {
    await search(page, "needle");
    await shows(page, ".card:has(.verified) .whole", "found");
  });
  await net.run("testnet", "resume", "0");
  assert.deepEqual(
    context.pages().flatMap((tab) => tab.faults),
    [],
  );
});

test("a hidden tab makes no calls, and goes on when it is shown", async () => {
  const [page, clock, ...others] = context.pages();
  await Promise.all(others.map((tab) => tab.close()));
  const calls = new Map([page, clock].map((tab) => [tab, 0]));
  for (const tab of calls.keys()) tab.on("request", () => calls.set(tab, calls.get(tab) + 1));
  const fourCallsOf = (tab, start = calls.get(tab)) => until(() => calls.get(tab) >= start + 4);
  // A browser without a window hides no tab by itself.
  const setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  await page.evaluate(setHidden, true);
  await fourCallsOf(clock);
  const before = calls.get(page);
  await fourCallsOf(clock);
  assert.equal(calls.get(page), before);
  await page.evaluate(setHidden, false);
  await fourCallsOf(page);
});
