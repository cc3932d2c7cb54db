// A tab that nothing records. Playwright has the tab keep every answer for inspection, which would pass for a leak.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { FLAGS, findChromium } from "./browser.js";

/** Opens `url` in a Chromium of its own, whose profile lies in `folder`. */
export async function openBareTab(url, folder) {
  const own = [
    "--headless",
    "--no-first-run",
    "--remote-debugging-pipe",
    "--window-size=1440,1100",
    `--user-data-dir=${join(folder, "chromium")}`,
  ];
  const args = [...FLAGS, ...own, ...(process.getuid() === 0 ? ["--no-sandbox"] : []), "about:blank"];
  const child = spawn(findChromium(), args, { stdio: ["ignore", "ignore", "ignore", "pipe", "pipe"] });
  const waiting = new Map();
  let [lastId, rest] = [0, ""];
  child.stdio[4].setEncoding("utf8").on("data", (chunk) => {
    const messages = (rest + chunk).split("\0");
    rest = messages.pop();
    for (const answer of messages.map((text) => JSON.parse(text))) waiting.get(answer.id)?.(answer);
  });

  async function toBrowser(method, params, sessionId) {
    const id = ++lastId;
    child.stdio[3].write(`${JSON.stringify({ id, method, params, sessionId })}\0`);
    const { result, error } = await new Promise((resolve) => waiting.set(id, resolve));
    if (error || result.exceptionDetails) throw new Error(JSON.stringify(error ?? result.exceptionDetails));
    return result;
  }

  const { targetId } = await toBrowser("Target.createTarget", { url });
  const { sessionId } = await toBrowser("Target.attachToTarget", { targetId, flatten: true });
  const send = (method, params) => toBrowser(method, params, sessionId);
  return {
    send,
    toBrowser,
    evaluate: async (work) =>
      (await send("Runtime.evaluate", { expression: `(${work})()`, awaitPromise: true, returnByValue: true })).result
        .value,
    close: () => Promise.all([once(child, "exit"), child.kill()]),
  };
}
