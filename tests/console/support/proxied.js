// The setting of the tests with lying gateways: a testnet behind proxies, its console, and a browser.
import assert from "node:assert/strict";
import { after, afterEach } from "node:test";
import { Testnet, until } from "../../../crates/client/js/test/support/testnet.js";
import { launch, openTab, profile } from "./browser.js";
import { serveThroughProxies } from "./console.js";

/** Each test of the calling file begins with honest proxies and no tab. The newest block, `written`, sets "price". */
export async function proxiedLedger() {
  const net = await Testnet.start();
  const [served, ledger, browser] = await Promise.all([serveThroughProxies(net), net.connect(), launch()]);
  const context = await profile(browser);
  await (await openTab(context, served.url)).close();
  for (const key of ["a", "b"]) await ledger.put(key, "1");
  const written = await ledger.put("price", "true");
  await until(async () => (await ledger.status()).every(({ status }) => status.certified === written.height));

  afterEach(async () => {
    for (const proxy of served.proxies) proxy.reset();
    const faults = context.pages().flatMap((page) => page.faults);
    await Promise.all(context.pages().map((page) => page.close()));
    assert.deepEqual(faults, []);
  });
  after(() =>
    browser
      .close()
      .then(served.stop)
      .then(() => net.stop()),
  );
  const open = (route) => openTab(context, `${served.origin}/#/${route}`);
  return { net, ledger, proxies: served.proxies, written, open };
}
