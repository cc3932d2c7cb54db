// A gateway that lies: a gRPC proxy in front of a real node, whose answers a test can change.
import { once } from "node:events";
import { createServer } from "node:http2";
import { setImmediate } from "node:timers/promises";
import { grpc } from "../../src/node/http2.js";
import { METHODS } from "../../src/wire/fields.js";
import { NoAnswerError, STATUSES, frame, frames } from "../../src/wire/grpc.js";
import { decodeMessage, encodeMessage } from "../../src/wire/protobuf.js";

/** For a lie to throw: the call ends with this gRPC status, such as "NOT_FOUND". */
export const refusal = (status, message = status) => new NoAnswerError(status, message);

/** The refusal of a node that has the blocks from `firstKept` on. */
export const pruning = (status, firstKept) =>
  Object.assign(refusal(status), { reason: "BLOCK_PRUNED", code: "Q0509", firstKept });

/** The trailer in which a node gives the reason of `error`. */
export function detailsOf({ reason, code, firstKept, right }, domain = "quorate") {
  const figures = Object.entries({ code, first_kept: firstKept, right }).filter(([, value]) => value != null);
  const metadata = figures.map(([key, value]) => ({ key, value: String(value) }));
  const value = encodeMessage("google.rpc.ErrorInfo", { reason, domain, metadata });
  const status = { details: [{ typeUrl: "type.googleapis.com/google.rpc.ErrorInfo", value }] };
  return Buffer.from(encodeMessage("google.rpc.Status", status)).toString("base64").replace(/=/g, "");
}

/** For a lie to return: the call gets no answer. */
export const silence = () => new Promise(() => {});

/** Changes one bit of `bytes` in place. */
export function flip(bytes, at = bytes.length - 1) {
  bytes[at] ^= 1;
}

export class Proxy {
  /**
   * By method, a function `(answer, request)` that may be async. It changes the decoded answer in place, or throws a
   * `refusal`. To send something else in place of the answer, assign it with `Object.assign(answer, other)`.
   */
  lies = {};
  /** By method, a function `(request)` that runs before the node sees the request, and may change or refuse it. */
  before = {};
  /** The method of every call so far. */
  calls = [];
  #server = createServer();
  #sessions = new Set();
  #node;

  /** Listens on a free loopback port, and relays to the node at `endpoint`. */
  static async start(endpoint) {
    const proxy = new Proxy();
    proxy.#node = grpc().open(endpoint);
    proxy.#server.on("session", (session) => {
      proxy.#sessions.add(session.on("close", () => proxy.#sessions.delete(session)));
    });
    proxy.#server.on("stream", (stream, headers) => proxy.#serve(stream, headers));
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    proxy.address = `http://127.0.0.1:${proxy.#server.address().port}`;
    return proxy;
  }

  /** Makes the proxy honest again. */
  reset() {
    Object.assign(this, { lies: {}, before: {}, calls: [] });
  }

  async close() {
    // See `afterRead` in the transport.
    await setImmediate();
    for (const session of this.#sessions) session.destroy();
    this.#node.close();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  async #serve(stream, headers) {
    const ended = new AbortController();
    let status = { "grpc-status": "0" };
    const respond = () =>
      stream.headersSent || stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
    stream.on("error", () => {}).on("close", () => ended.abort());
    stream.on("wantTrailers", () => stream.sendTrailers(status));
    try {
      for await (const answer of this.#answers(stream, headers, ended.signal)) {
        respond();
        stream.write(frame(answer));
      }
    } catch (error) {
      if (stream.destroyed || stream.closed) return;
      if (!(error instanceof NoAnswerError)) throw error;
      status = { "grpc-status": STATUSES.indexOf(error.status), "grpc-message": encodeURIComponent(error.why) };
      if (error.reason) status["grpc-status-details-bin"] = detailsOf(error);
    }
    if (stream.destroyed || stream.closed) return;
    respond();
    stream.end();
  }

  async *#answers(stream, { ":path": path, authorization }, signal) {
    const method = path.split("/").at(-1);
    this.calls.push(method);
    if (!METHODS[method]) throw refusal("UNIMPLEMENTED");
    const [requestType, answerType] = METHODS[method];
    const call = { method, signal, headers: authorization ? { authorization } : {}, onProgress() {} };
    let request;
    for await (const { message } of frames(stream.iterator({ destroyOnReturn: false }), call)) {
      request = decodeMessage(requestType, message);
    }
    if (!request) throw refusal("INTERNAL", "the call has no request");
    await this.before[method]?.(request);
    for await (const bytes of this.#node.call({ ...call, message: encodeMessage(requestType, request) })) {
      const answer = decodeMessage(answerType, bytes);
      await this.lies[method]?.(answer, request);
      yield encodeMessage(answerType, answer);
    }
  }
}
