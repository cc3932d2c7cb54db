// A testnet that was reopened at a height whose fencing tokens no JavaScript number holds.
import { op } from "../../src/node.js";
import { Testnet } from "./testnet.js";

export const ABOVE = 2n ** 41n;

/** The key `doc` and the topic `log` have writes on both sides of the opening, and `old` only before it. */
export async function reopenedNet() {
  const net = await Testnet.start();
  try {
    const before = await net.connect();
    const old = { id: before.trust.ledger };
    old.write = await before.execute([
      op.put("doc", "old"),
      op.put("old", "kept"),
      op.append("log", "0"),
      op.append("log", "1"),
    ]);
    await before.close();
    await net.run("testnet", "reopen", "--yes", "--above", String(ABOVE));
    net.genesis = await net.read("genesis.toml");
    const ledger = await net.connect();
    const write = await ledger.execute([
      op.put("doc", "new"),
      ...["2", "3", "4"].map((entry) => op.append("log", entry)),
    ]);
    return { net, ledger, old, write };
  } catch (error) {
    await net.stop().catch(() => {});
    throw error;
  }
}
