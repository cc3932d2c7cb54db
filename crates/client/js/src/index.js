// The client for Quorate ledgers. Browsers can load this file as it is.
/// <reference lib="esnext.disposable" preserve="true" />
import { LedgerClient } from "./ledger/client.js";
import { prepare } from "./ledger/connect.js";

export * from "./offline.js";
export { NotCommittedError, describeOutcome } from "./ledger/outcome.js";
export { NoAnswerError } from "./wire/grpc.js";
export { decodeMessage, encodeMessage } from "./wire/protobuf.js";
export { grpcWeb } from "./wire/web.js";

/** @typedef {import("./ledger/blocks.js").Block} Block */
/** @typedef {import("./ledger/core.js").CallOptions} CallOptions */
/** @typedef {import("./ledger/core.js").FalseAnswer} FalseAnswer */
/** @typedef {import("./ledger/outcome.js").Committed} Committed */
/** @typedef {import("./ledger/outcome.js").Outcome} Outcome */
/** @typedef {import("./ledger/session.js").Sessions} Sessions */
/** @typedef {import("./ledger/values.js").Value} Value */
/** @typedef {import("./wire/grpc.js").Transport} Transport */
/** @typedef {import("./wire/messages.js").Messages} Messages */

/** A client that talks to several gateways and trusts none of them. `connect` makes one. */
export class Ledger extends LedgerClient {
  /** For `await using`. */
  async [Symbol.asyncDispose]() {
    await this.close();
  }
}
// An engine without that symbol has named the method "undefined".
Reflect.deleteProperty(Ledger.prototype, "undefined");

/**
 * Makes a client. With the text of the genesis, no gateway needs to be up: connections open with the first call.
 * @param {import("./ledger/connect.js").ConnectOptions} options
 */
export async function connect(options) {
  return new Ledger(...(await prepare(options)));
}
