// Keys behind an SSH agent, and the key files that refer to them.
//
// Each signature has a connection of its own. So no late answer meets the next request, and an agent can restart.
import { createConnection } from "node:net";
import { resolve } from "node:path";
import { KeyFileError, LayoutError, SignerError } from "../errors.js";
import { asBytes, concat, equal, fromHex, utf8 } from "../format/bytes.js";
import { isStrongKey } from "../format/curve.js";
import { checkOptions } from "../format/options.js";
import { asPublicKey } from "../format/key-text.js";
import { Key } from "../format/keys.js";
import { Reader, long, u32, u8 } from "../format/layout.js";
import { TimeUp } from "../ledger/hedging.js";
import { Scope, Turns } from "../wire/waiting.js";

const [FAILURE, SIGN, SIGNATURE] = [5, 13, 14];
const ED25519 = utf8("ssh-ed25519");
/** OpenSSH sends no longer message. */
const MAX_ANSWER_BYTES = 256 << 10;
/** How many requests may wait at the agent. Most signers work on one message at a time. */
const AT_ONCE = 4;
/** How long the others wait for their turn. By then, a transaction has usually expired. */
const QUEUE_MS = 60_000;
/** How long a signature may take outside a client's call. */
const DEFAULT_TIMEOUT_MS = 10_000;
const [LEAST_LIMIT, DEFAULT_LIMIT, HIGHEST_LIMIT] = [512, 10_000, 262_080];
const BEFORE_PUBLIC_KEY = fromHex("302a300506032b6570032100");
const NAMED_PIPE = /^[\\/]{2}[.?][\\/]pipe[\\/]/i;

/** A key of the SSH agent at a Unix socket or, on Windows, at a named pipe. */
export class AgentKey extends Key {
  #turns = new Turns(AT_ONCE);

  /**
   * @param {string} agent The path of the socket or pipe.
   * @param {Uint8Array | string} publicKey
   * @param {{ maxBytes?: number, timeoutMs?: number }} [options] Without `timeoutMs`, a signature may take as long as
   *   the client's call.
   */
  constructor(agent, publicKey, options = {}) {
    super(/** @type {any} */ (null), asPublicKey(publicKey));
    checkOptions(options, ["maxBytes", "timeoutMs"], "AgentKey");
    const { maxBytes = DEFAULT_LIMIT, timeoutMs } = options;
    this.agent = agent;
    this.name = `the agent at ${agent}`;
    this.maxBytes = maxBytes;
    this.timeoutMs = timeoutMs;
  }

  /**
   * Asks the agent. It is the client that keeps to `maxBytes`, and verifies the signature.
   * @override
   * @param {import("../format/bytes.js").BytesLike} message
   * @param {unknown} [signal] The `AbortSignal` of the client's call.
   * @returns {Promise<Uint8Array>}
   */
  async sign(message, signal) {
    const key = long(concat(long(ED25519), long(this.publicKey)));
    const request = concat(u8(SIGN), key, long(asBytes(message, "the message")), u32(0));
    const call = signal instanceof AbortSignal ? signal : undefined;
    const scope = new Scope(call);
    const limit = (/** @type {number} */ ms) =>
      scope.limit(ms, () => new SignerError(`${this.name} has not answered within ${ms} ms`)).signal;
    let why = "refuses: it lacks the key, is locked, or its device has failed";
    try {
      await this.#turns.enter(limit(call ? Infinity : QUEUE_MS));
      const limitMs = this.timeoutMs ?? (call ? Infinity : DEFAULT_TIMEOUT_MS);
      const answer = await exchange(this.agent, request, limit(limitMs)).finally(() => this.#turns.leave());
      if (answer[0] !== FAILURE) return signatureIn(answer);
    } catch (error) {
      if (error instanceof LayoutError) why = "sends an answer that is not one of an SSH agent";
      else if (!scope.signal.aborted) why = `has failed: ${/** @type {Error} */ (error).message}`;
      else if (scope.signal.reason instanceof TimeUp) why = "has not answered before the call's timeout";
      else throw scope.signal.reason;
    } finally {
      scope.end();
    }
    throw new SignerError(`${this.name} ${why}`);
  }
}

/** @param {string} path @param {Uint8Array} request @param {AbortSignal} signal */
async function exchange(path, request, signal) {
  if (process.platform === "win32" && !NAMED_PIPE.test(path)) {
    throw new Error(
      "Node.js has no Unix sockets on Windows: name the agent's pipe, such as \\\\.\\pipe\\openssh-ssh-agent",
    );
  }
  const link = createConnection({ path, signal });
  link.write(long(request));
  let received = Buffer.alloc(0);
  for await (const piece of link) {
    received = Buffer.concat([received, piece]);
    const length = received.length < 4 ? 0 : received.readUInt32BE();
    if (length > MAX_ANSWER_BYTES) throw new LayoutError("the answer is too long");
    if (received.length >= 4 + length) return new Uint8Array(received.subarray(4, 4 + length));
  }
  throw new Error("it has closed the connection");
}

/** @param {Uint8Array} answer */
function signatureIn(answer) {
  const blob = Reader.whole(answer.subarray(1), (reader) => reader.long());
  const [algorithm, signature] = Reader.whole(blob, (reader) => [reader.long(), reader.long()]);
  if (answer[0] === SIGNATURE && equal(algorithm, ED25519) && signature.length === 64) return signature;
  throw new LayoutError("it is no signature of Ed25519");
}

/**
 * Reads the text of a key file. Null if no line begins with `agent:`.
 * @param {string} text
 * @param {string} directory Where a relative path begins.
 */
export function parseReference(text, directory) {
  const lines = text
    .split("-----BEGIN ")[0]
    .split(/\r\n?|\n/)
    .map((line) => line.trim());
  if (!lines.some((line) => line.startsWith("agent:"))) return null;
  // No line is quoted, since the file could hold a secret.
  const malformed = (/** @type {string} */ why) =>
    new KeyFileError(`it is a malformed reference to the key of an agent: ${why}`);
  /** @type {Record<string, string>} */
  const fields = {};
  for (const [at, line] of lines.entries()) {
    const [, name, value] = /^(agent|max-bytes):(.*)$/.exec(line) ?? [];
    if (name && !(name in fields)) fields[name] = value.trim();
    else if (line && !line.startsWith("#"))
      throw malformed(`line ${at + 1} is wrong: the key may follow only one \`agent:\` and one \`max-bytes:\``);
  }
  const document = Buffer.from(
    /-----BEGIN PUBLIC KEY-----([\sA-Za-z0-9+/=]*)-----END /.exec(text)?.[1] ?? "",
    "base64",
  );
  const key = new Uint8Array(document.subarray(-32));
  if (!equal(document.subarray(0, -32), BEFORE_PUBLIC_KEY) || !isStrongKey(key))
    throw malformed("a usable Ed25519 public key in PEM must follow the line `agent:`");
  if (!fields.agent) throw malformed("`agent` must be the path of a socket");
  const most = fields["max-bytes"] ?? String(DEFAULT_LIMIT);
  if (!/^\d+$/.test(most) || Number(most) < LEAST_LIMIT || Number(most) > HIGHEST_LIMIT)
    throw malformed(`\`max-bytes\` must be a whole number from ${LEAST_LIMIT} to ${HIGHEST_LIMIT}`);
  return new AgentKey(resolve(directory, fields.agent), key, { maxBytes: Number(most) });
}
