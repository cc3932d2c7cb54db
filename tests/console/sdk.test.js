// The SDK in Chromium, without the console: on a page of another origin, as any web application uses it.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer } from "node:http";
import { after, test } from "node:test";
import { Testnet, until } from "../../crates/client/js/test/support/testnet.js";
import { launch, profile } from "./support/browser.js";

const REPOSITORY = new URL("../../", import.meta.url);
const SDK = "/crates/client/js/src/index.js";

const server = createServer(async ({ url }, response) => {
  const isServed = /^\/(crates\/client\/js|docs\/reference\/vectors)(\/[\w-]+)+\.(js|json)$/.test(url);
  const text = isServed && (await readFile(new URL(`.${url}`, REPOSITORY)));
  response.writeHead(200, { "content-type": text ? "text/javascript" : "text/html" }).end(text || "<!doctype html>");
});
await once(server.listen(0, "127.0.0.1"), "listening");
const origin = `http://127.0.0.1:${server.address().port}`;
const browser = await launch();
const page = await (await profile(browser)).newPage();
after(() => browser.close().then(() => server.close()));

test("Chromium judges every vector as its file says", async () => {
  await page.goto(origin);
  const { judged, wrong } = await page.evaluate(async (path) => {
    const { judgeVectors } = await import("/crates/client/js/test/support/judge.js");
    return judgeVectors(await import(path), async (name) => (await fetch(`/docs/reference/vectors/${name}`)).text());
  }, SDK);
  assert.deepEqual(wrong, []);
  assert.ok(judged > 700, `only ${judged} checks ran`);
});

test("a page writes, watches and locks at nodes that list its origin, and only there", async (t) => {
  async function prepare(net) {
    for (const node of [0, 1, 2, 3])
      await net.edit(`node${node}/quorate.toml`, /^\[api\]$/m, `[api]\norigins = ["${origin}"]`);
  }
  const net = await Testnet.start({ options: ["--private"], prepare });
  t.after(() => net.stop());
  const given = { path: SDK, genesis: net.genesis, pem: await net.read("keys/client.pem") };

  await page.goto(origin);
  const seen = await page.evaluate(async ({ path, genesis, pem }) => {
    const { connect, fromUtf8, loadKey } = await import(path);
    const ledger = await connect({ genesis, key: await loadKey(pem), timeoutMs: 60_000 });
    const { height } = await ledger.put("seat/1", "ada");
    const writer = ledger.writer();
    writer.put("seat/2", "bob");
    await writer.flush();
    await ledger.lock("seats", (guard) => ledger.execute([guard.operation]));
    const values = [];
    for await (const change of ledger.watch("seat/", { from: height }))
      if (values.push(fromUtf8(change.value)) === 2) break;
    return [...values, fromUtf8(await ledger.value("seat/2"))];
  }, given);
  assert.deepEqual(seen, ["ada", "bob", "bob"]);

  await page.goto(origin.replace("127.0.0.1", "localhost"));
  // On a busy machine, the time can be up before a node has refused.
  await until(() => {
    const refused = page.evaluate(async ({ path, genesis, pem }) => {
      const { connect, loadKey } = await import(path);
      return (await connect({ genesis, key: await loadKey(pem), timeoutMs: 1000 })).value("seat/1");
    }, given);
    return refused.then(
      () => assert.fail("another origin can read"),
      ({ message }) => /does not accept this origin/.test(message),
    );
  });
});
