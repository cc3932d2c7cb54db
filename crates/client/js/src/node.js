// The package in Node.js, which adds gRPC over HTTP/2, TLS, and files for keys and sessions.
import { writeSync } from "node:fs";
import { InputError } from "./errors.js";
import { connect as connectWith } from "./index.js";
import {
  defaultEndpoints,
  defaultFollowMembers,
  defaultGenesis,
  defaultKey,
  defaultTransport,
} from "./node/environment.js";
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

/** @import { ConnectOptions } from "./ledger/connect.js" */
/** @typedef {import("./node/http2.js").Tls} Tls */
/**
 * @typedef {object} NodeOptions
 * @property {ConnectOptions["genesis"]} [genesis] The contents of `genesis.toml`, or the ledger id. By default from
 *   `QUORATE_GENESIS`.
 * @property {ConnectOptions["key"] | null} [key] By default from `QUORATE_KEY`. With null, the client has no key.
 * @property {ConnectOptions["endpoints"] | null} [endpoints] The gateways; by default from `QUORATE_ENDPOINTS`.
 *   Without that, or with null, those in the genesis.
 * @property {Tls | (() => Tls)} [tls] A function is called for each new connection, and can renew the certificates.
 *   By default from `QUORATE_TLS_TRUST` and `QUORATE_TLS_IDENTITY`, unless there is a `transport`.
 * @property {string | import("./ledger/session.js").Sessions} [sessions] A directory in which later processes find the
 *   session, and the transactions without an outcome.
 */

/**
 * Makes a client. With the text of the genesis, no gateway needs to be up: connections open later. An idle
 * client does not keep the process alive. An option that is left out takes the command line's environment variable.
 * @param {Omit<ConnectOptions, keyof NodeOptions> & NodeOptions} [options]
 */
export async function connect(options) {
  const { tls, sessions, transport, ...given } = options ?? {};
  if (tls && transport) throw new InputError("`tls` configures the default transport, so leave out `transport`");
  const {
    endpoints = defaultEndpoints(Boolean(transport)),
    followMembers = defaultFollowMembers(),
    genesis = await defaultGenesis(Boolean(endpoints)),
    key = await defaultKey(),
    ...rest
  } = given;
  return connectWith({
    ...rest,
    genesis,
    endpoints: endpoints ?? undefined,
    followMembers,
    key: key ?? undefined,
    sessions: typeof sessions === "string" ? fileSessions(sessions) : sessions,
    transport: transport ?? (tls === undefined ? defaultTransport() : grpc({ tls })),
  });
}
