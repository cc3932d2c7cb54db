// A testnet with a proxy in front of every replica, for the tests of one file.
import { after, before, beforeEach } from "node:test";
import { fromUtf8 } from "../../src/format/bytes.js";
import { grpc } from "../../src/node/http2.js";
import { Proxy } from "./proxy.js";
import { Testnet } from "./testnet.js";

export const text = (bytes) => (bytes === null ? null : fromUtf8(bytes));

/** The first `count` items. The loop ends as soon as it has them. */
export async function take(iterable, count = Infinity) {
  const found = [];
  for await (const item of iterable) if (found.push(item) === count) break;
  return found;
}

/** Registers the hooks of a test file. `direct` is a client that bypasses the proxies, which begin each test honest. */
export function relayed(options) {
  const world = {
    /** A client behind the proxies. It notes false answers in `lies`, and counts its open calls in `calls`. */
    async connect({ streams = true, ...others } = {}) {
      const [lies, calls, inner] = [[], new Set(), grpc()];
      const open = (address) => {
        const channel = inner.open(address);
        async function* call(asked) {
          calls.add(asked);
          try {
            yield* channel.call(asked);
          } finally {
            calls.delete(asked);
          }
        }
        return { ...channel, call };
      };
      const ledger = await world.net.connect({
        endpoints: world.proxies.map((proxy) => proxy.address),
        transport: { open, streams },
        onFalseAnswer: (lie) => lies.push(lie),
        ...others,
      });
      return { ledger, lies, calls, isIdle: () => calls.size === 0 };
    },
  };
  before(async () => {
    world.net = await Testnet.start(options);
    world.proxies = await Promise.all(world.net.endpoints.map((endpoint) => Proxy.start(endpoint)));
    world.direct = await world.net.connect();
  });
  beforeEach(() => world.proxies?.forEach((proxy) => proxy.reset()));
  after(async () => {
    await Promise.all(world.proxies?.map((proxy) => proxy.close()) ?? []);
    await world.net?.stop();
  });
  return world;
}
