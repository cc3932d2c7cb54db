// Checks the options of `connect`, and finds the genesis.
import { GenesisError, InputError, ProofError } from "../errors.js";
import { equal, fromHex, isBytes, quoted } from "../format/bytes.js";
import { Genesis, parseGenesis } from "../format/genesis.js";
import { withUnprovenAddresses } from "../format/members.js";
import { Trust } from "../proof/trust.js";
import { Scope } from "../wire/waiting.js";
import { grpcWeb } from "../wire/web.js";
import { Access } from "./access.js";
import { checkSigner } from "./client.js";
import { Core, addGateway, asDuration, blame } from "./core.js";
import { Following } from "./following.js";
import { TimeUp, firstValid } from "./hedging.js";

/** @import { Signer } from "../format/keys.js" */
/** @import { Transport } from "../wire/grpc.js" */
/** @import { FalseAnswer, Parts } from "./core.js" */
/** @import { Gateway } from "./gateway.js" */
/** @import { Sessions } from "./session.js" */
/**
 * @typedef {object} ConnectOptions
 * @property {string | Uint8Array | Genesis} genesis The contents of `genesis.toml`, or the ledger id. With the id, a
 *   gateway must be up to send the genesis.
 * @property {string | readonly string[]} [endpoints] The gateways; by default those in the genesis. A string may list
 *   several, with commas.
 * @property {boolean} [followMembers] Whether to connect to the present members, at the addresses that the ledger
 *   proves. By default the client does, unless no endpoint is a member's own address, as with a load balancer.
 * @property {Signer} [key] Without it, the client can only read, and only a ledger that is not private.
 * @property {Sessions} [sessions] A durable store. By default each client begins a new session, in memory.
 * @property {Transport} [transport]
 * @property {(found: FalseAnswer) => void} [onFalseAnswer] Called for every answer that is provably false.
 * @property {number} [timeoutMs] For each call; by default 10 s.
 * @property {number} [validForMs] How long a transaction stays valid after it is signed; by default 60 s.
 * @property {AbortSignal} [signal] Aborts `connect` itself.
 */

/**
 * The arguments for a client's constructor.
 * @param {ConnectOptions} options
 * @returns {Promise<[Core, Signer | undefined, import("./sender.js").Settings]>}
 */
export async function prepare(options) {
  const { genesis: given, endpoints, followMembers, key, sessions, onFalseAnswer, signal, ...rest } = options ?? {};
  const { transport = grpcWeb(), timeoutMs = 10_000, validForMs = 60_000, ...unknown } = rest;
  for (const name of Object.keys(unknown)) {
    throw new InputError(name === "tls" ? "`tls` works only in Node.js" : `connect has no option ${quoted(name)}`);
  }
  if (followMembers !== undefined && typeof followMembers !== "boolean") {
    throw new InputError("followMembers must be true or false");
  }
  if (key !== undefined) checkSigner(key);
  asDuration(timeoutMs, "timeoutMs");
  if (asDuration(validForMs, "validForMs") === 0) throw new InputError("validForMs must be more than 0");
  for (const [name, value] of Object.entries({ sessions, onFalseAnswer })) {
    if (value !== undefined && typeof value !== "function") throw new InputError(`${name} must be a function`);
  }
  const pinned = await pin(given);
  const isId = isBytes(pinned);
  const addresses = [endpoints ?? (isId ? [] : pinned.members.map((one) => one.api).filter(Boolean))]
    .flat()
    .flatMap(splitAtCommas);
  if (addresses.length === 0)
    throw new InputError("there is no gateway to connect to: pass `endpoints`", { code: "Q0104" });
  /** @type {Parts} */
  const parts = {
    transport,
    access: new Access(isId ? pinned : pinned.id, key, timeoutMs),
    gateways: [],
    timeoutMs,
    onFalseAnswer,
  };
  for (const address of addresses) addGateway(parts, address);
  if (transport.hasCertificates && !endpoints && parts.gateways.every(({ address }) => address.startsWith("http:"))) {
    throw new InputError(
      "`tls` would protect nothing, because the genesis has only http:// addresses: pass the gateways' https:// " +
        "addresses as `endpoints`, or leave out `tls`",
    );
  }
  const genesis = isId ? await fetchGenesis(parts, pinned, signal) : pinned;
  parts.access.isNeeded ||= genesis.registry === "private";
  const core = new Core(Trust.of(genesis), parts);
  if (followMembers !== false) core.following = new Following(core, { isFetched: isId, isForced: !!followMembers });
  return [core, key, { sessions, validForMs }];
}

/**
 * Reads the form of `QUORATE_ENDPOINTS`.
 * @param {string} text
 */
export function splitAtCommas(text) {
  return typeof text === "string"
    ? text
        .trim()
        .split(/\s*,\s*/)
        .filter(Boolean)
    : [text];
}

/**
 * A genesis, or a ledger id.
 * @param {ConnectOptions["genesis"]} given
 */
async function pin(given) {
  if (given instanceof Genesis) return given;
  if (isBytes(given) && given.length === 32) return new Uint8Array(given);
  if (typeof given === "string" && /^[\da-f]{64}$/i.test(given.trim())) return fromHex(given.trim());
  if (isBytes(given) || (typeof given === "string" && given.includes("\n"))) return parseGenesis(given);
  throw new InputError("`genesis` must be the contents of genesis.toml, or the ledger id in 64 hexadecimal digits");
}

/** @param {Parts} parts @param {Uint8Array} id @param {AbortSignal | undefined} outer */
async function fetchGenesis(parts, id, outer) {
  /** @param {Gateway} gateway @param {AbortSignal} signal */
  async function ask(gateway, signal) {
    const answer = await gateway.call("GetGenesis", {}, signal);
    const genesis = await parseGenesis(answer.text).catch((error) => {
      if (!(error instanceof GenesisError)) throw error;
    });
    if (genesis && equal(genesis.id, id)) return withUnprovenAddresses(genesis);
    const cause = new ProofError(`its genesis is ${genesis ? "of another ledger" : "not valid"}`, "ledger");
    throw blame(parts, gateway, "GetGenesis", answer, cause);
  }
  const scope = new Scope(outer).limit(parts.timeoutMs, () => new TimeUp());
  // Until one gateway has sent the genesis, all are needed.
  for (const gateway of parts.gateways) gateway.known = { gateways: [], faults: 0, timeoutMs: parts.timeoutMs };
  try {
    return await firstValid({ ...parts, faults: parts.gateways.length }, ask, scope.signal);
  } catch (error) {
    for (const gateway of parts.gateways) gateway.close();
    throw error;
  } finally {
    scope.end();
  }
}
