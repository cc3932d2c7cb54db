// Runs `quorate console` or `quorate dev`, and finds the address that it prints.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { Proxy } from "../../../crates/client/js/test/support/proxy.js";
import { PROGRAM, until } from "../../../crates/client/js/test/support/testnet.js";

export { within } from "../../../crates/client/js/test/support/testnet.js";

/** `place` has the `directory` to run in, and a `home`. */
export async function serve(place, ...args) {
  const child = spawn(PROGRAM, args, { cwd: place.directory, env: { PATH: process.env.PATH, HOME: place.home } });
  const ended = once(child, "exit");
  let printed = "";
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (chunk) => (printed += chunk));
  const [url, origin, secret] = await until(() => {
    if (child.exitCode !== null) throw new Error(`quorate ${args.join(" ")} has ended: ${printed}`);
    return /(http:\/\/127\.0\.0\.1:\d+)\/#([0-9a-f]{32})/.exec(printed);
  });
  async function stop() {
    child.kill("SIGINT");
    await ended;
  }
  return { url, origin, secret, stop, pid: child.pid, printed: () => printed };
}

/** A console whose gateways are proxies, one in front of each replica. Addresses are no part of the ledger's id. */
export async function serveThroughProxies(net) {
  const proxies = await Promise.all(net.endpoints.map((endpoint) => Proxy.start(endpoint)));
  const genesis = proxies.reduce(
    (text, proxy, index) => text.replace(`"${net.endpoints[index]}"`, `"${proxy.address}"`),
    net.genesis,
  );
  await writeFile(join(net.home, "proxied.toml"), genesis);
  const endpoints = proxies.map((proxy) => proxy.address).join();
  const served = await serve(
    { directory: net.home, home: net.home },
    "console",
    "--genesis",
    "proxied.toml",
    "--endpoints",
    endpoints,
  );
  const stop = () => served.stop().then(() => Promise.all(proxies.map((proxy) => proxy.close())));
  return { ...served, proxies, stop };
}
