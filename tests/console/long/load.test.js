// The overview under `quorate tx bench` with 1,000 clients, for ten minutes. Run it with an optimised program.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { Testnet, until } from "../../../crates/client/js/test/support/testnet.js";
import { openBareTab } from "../support/bare.js";
import { serve } from "../support/console.js";
import { median, spread } from "../support/figures.js";

const MINUTES = Number(process.env.MINUTES ?? 10);
const SAMPLE_MS = 10_000;

/** A process's own memory. Pages of its program come and go as the system likes, so they do not count. */
async function ownMiB(pid) {
  const lines = (await readFile(`/proc/${pid}/status`, "utf8")).matchAll(/(?:RssAnon|VmSwap):\s+(\d+)/g);
  return [...lines].reduce((sum, [, kiB]) => sum + kiB / 1024, 0);
}

/** Runs in the page: presses Hold twice, and returns the longer time until a frame has shown the effect. */
async function reactionMs() {
  const times = [];
  for (const [pressed, shown] of [
    ["Hold", "Follow"],
    ["Follow", "Hold"],
  ]) {
    const button = [...document.querySelectorAll("button")].find((each) => each.textContent === pressed);
    const start = performance.now();
    button.click();
    while (button.textContent !== shown) await new Promise(requestAnimationFrame);
    await new Promise((painted) => setTimeout(painted));
    times.push(performance.now() - start);
  }
  return Math.max(...times);
}

test("the page stays responsive, and its memory level", async (t) => {
  const net = await Testnet.start();
  const served = await serve(net, "console");
  const page = await openBareTab(served.url, net.home);
  t.after(() =>
    page
      .close()
      .then(served.stop)
      .then(() => net.stop()),
  );
  await until(() => page.evaluate(() => document.querySelector("figure") !== null).catch(() => false));
  await page.send("Performance.enable");
  await page.evaluate(() => {
    window.longest = 0;
    window.faults = [];
    addEventListener("error", ({ message }) => window.faults.push(message));
    const note = (list) =>
      list.getEntries().forEach(({ duration }) => (window.longest = Math.max(window.longest, duration)));
    new PerformanceObserver(note).observe({ type: "longtask" });
  });

  async function sample() {
    const reaction = await page.evaluate(reactionMs);
    const height = await page.evaluate(() => document.querySelector(".figures .seal").nextSibling.data);
    const { header } = await ledger.block(BigInt(height.replaceAll(",", "")));
    const lag = Date.now() - Number(header.timeMs);
    const longest = await page.evaluate(() => window.longest);
    await page.send("HeapProfiler.collectGarbage");
    // The collection is this test's own long task.
    await page.evaluate(() => new Promise((done) => setTimeout(() => done((window.longest = 0)), 100)));
    const metrics = Object.fromEntries(
      (await page.send("Performance.getMetrics")).metrics.map(({ name, value }) => [name, value]),
    );
    const renderers = (await page.toBrowser("SystemInfo.getProcessInfo")).processInfo.filter(
      ({ type }) => type === "renderer",
    );
    const tab = Math.max(...(await Promise.all(renderers.map(({ id }) => ownMiB(id)))));
    const memory = {
      "heap, MiB": metrics.JSHeapUsedSize / 2 ** 20,
      "DOM nodes": metrics.Nodes,
      listeners: metrics.JSEventListeners,
      "tab, MiB": tab,
      "console, MiB": await ownMiB(served.pid),
    };
    return { reaction, lag, longest, memory };
  }

  const ledger = await net.connect();
  const bench = net.run("-o", "json", "tx", "bench", "--clients", "1000", "--duration", `${MINUTES * 60 + 20}s`);
  const samples = [];
  for (const end = Date.now() + MINUTES * 60_000; Date.now() < end;) samples.push(await sleep(SAMPLE_MS).then(sample));
  t.diagnostic(`transactions a second: ${Math.round(JSON.parse(await bench).throughput)}`);

  const all = (name) => samples.map((each) => each[name]);
  t.diagnostic(`reaction to a click, ms: ${spread(all("reaction"))}`);
  t.diagnostic(`longest task in ${SAMPLE_MS / 1000} s, ms: ${spread(all("longest"))}`);
  t.diagnostic(`age of the verified block, ms: ${spread(all("lag"))}`);
  // The first quarter fills the 30 seconds of the lanes, and the caches.
  const quarter = Math.floor(samples.length / 4);
  const levels = Object.keys(samples[0].memory).map((name) => {
    const values = all("memory").map((memory) => memory[name]);
    const [early, late] = [values.slice(quarter, 2 * quarter), values.slice(-quarter)];
    t.diagnostic(`${name}: ${spread(early)} in the second quarter, ${spread(late)} in the last`);
    if (name.includes("MiB"))
      t.diagnostic(
        `  each minute: ${values
          .filter((_, at) => at % 6 === 5)
          .map(Math.round)
          .join(" ")}`,
      );
    return [name, median(late) / Math.max(...early)];
  });
  assert.deepEqual(
    levels.filter(([, growth]) => growth > 1.15),
    [],
  );
  assert.ok(median(all("reaction")) < 200 && Math.max(...all("reaction")) < 1000);
  assert.ok(median(all("lag")) < 3000);
  assert.deepEqual(await page.evaluate(() => window.faults), []);
});
