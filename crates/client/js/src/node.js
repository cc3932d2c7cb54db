// The package in Node.js, which adds gRPC over HTTP/2, TLS, and files for keys and sessions.
import { writeSync } from "node:fs";
import { InputError } from "./errors.js";
import { connect as connectWith } from "./index.js";
import { grpc } from "./node/http2.js";
import { fileSessions } from "./node/sessions.js";
import { describeLoss } from "./writer/account.js";

export * from "./index.js";
export { AgentKey } from "./node/agent.js";
export { readKey } from "./node/keys.js";
export { fileSessions, grpc };

// Like an unhandled rejection, a lost write fails the process.
process.on("exit", () => {
  const loss = describeLoss();
  if (loss === null) return;
  if (!Number(process.exitCode)) process.exitCode = 1;
  writeSync(2, `quorate-client: ${loss}\n`);
});

/** @typedef {import("./node/http2.js").Tls} Tls */
/**
 * @typedef {object} NodeOptions
 * @property {Tls | (() => Tls)} [tls] A function is called for each new connection, and can renew the certificates.
 * @property {string | import("./ledger/session.js").Sessions} [sessions] A directory in which later processes find the
 *   session, and the transactions without an outcome.
 */

/**
 * Makes a client. With the text of the genesis, no gateway needs to be up: connections open later. An idle
 * client does not keep the process alive.
 * @param {Omit<import("./ledger/connect.js").ConnectOptions, "sessions"> & NodeOptions} options
 */
export async function connect(options) {
  const { tls, sessions, transport, ...rest } = options ?? {};
  if (tls && transport) throw new InputError("`tls` configures the default transport, so leave out `transport`");
  const store = typeof sessions === "string" ? fileSessions(sessions) : sessions;
  return connectWith({ ...rest, sessions: store, transport: transport ?? grpc({ tls }) });
}
