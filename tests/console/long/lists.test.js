// The list of keys on a ledger with a thousand keys and on one with a million. Run it with an optimised program.
import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { Testnet } from "../../../crates/client/js/test/support/testnet.js";
import { go, launch, openTab, profile } from "../support/browser.js";
import { serve } from "../support/console.js";
import { median, spread } from "../support/figures.js";

const ROUNDS = 21;

/** Runs in the page: the time from a change of the address until the list is drawn. */
async function openingMs(route) {
  const start = performance.now();
  location.hash = route;
  while (!document.querySelector(".keys a")) await new Promise(requestAnimationFrame);
  return performance.now() - start;
}

test("a list of a million keys opens as quickly as one of a thousand", async (t) => {
  const browser = await launch();
  t.after(() => browser.close());
  const ledgers = [];
  for (const keys of [1000, 1_000_000]) {
    const net = await Testnet.start();
    const served = await serve(net, "console");
    t.after(() => served.stop().then(() => net.stop()));
    const lines = Array.from({ length: keys }, (_, at) => `key/${String(at).padStart(7, "0")},value ${at}\n`);
    await writeFile(net.path("keys.csv"), `key,value\n${lines.join("")}`);
    await net.run("kv", "import", "keys.csv");
    ledgers.push({ keys, page: await openTab(await profile(browser), served.url) });
  }

  const places = {
    start: () => "#/data",
    middle: (keys, round) => `#/data/keys?after=key/${String(keys / 2 + (round * keys) / 100).padStart(7, "0")}`,
  };
  for (const [place, route] of Object.entries(places)) {
    const times = ledgers.map(() => []);
    for (let round = 0; round < ROUNDS; round++) {
      for (const [index, { keys, page }] of ledgers.entries()) {
        await go(page, "verify");
        times[index].push(await page.evaluate(openingMs, route(keys, round)));
      }
    }
    t.diagnostic(`at the ${place}, ms: ${spread(times[0])} with a thousand keys, ${spread(times[1])} with a million`);
    // Times come in frames of 17 ms.
    assert.ok(median(times[1]) <= median(times[0]) + 17);
  }
});
