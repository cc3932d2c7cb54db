// Talks to `quorate console`, the program that served this page. The ledger's own calls go through the SDK instead.

/** @typedef {{ index: number, address: string, name: string | null }} Gateway */
/** @typedef {{ version: string, genesis: string, gateways: Gateway[], testnet: { links: boolean } | null }} Setup */
/** @typedef {{ replica: string | null, phase: string, cause: string, action: string }} Finding */
/** @typedef {{ commits: "flow" | "idle" | "blocked" | "unknown", present: number, findings: Finding[], not_seen: string[] }} Why */
/** @typedef {{ silent_ms: number | null, error: string | null, is_stranger: boolean, age_ms: number, waits: string | null, activity: string | null }} Answer */
/** @typedef {{ index: number, name: string, state: string, since_ms: number, ended: string, cut_off: boolean }} Process */
/** @typedef {{ supervised: boolean, links: boolean, replicas: Process[] }} Testnet */
/** @typedef {{ cursor: number | string, why: Why | null, gateways: (Gateway & Answer)[], testnet: Testnet | null }} ClusterAnswer */

const SECRET = "x-quorate-secret";
const TIMEOUT_MS = 15_000;

/** The program refused a call, or did not answer it. `status` is 0 in the second case. */
export class ServerError extends Error {
  /** @param {string} message @param {number} status */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/** The secret in the page's address, if it has one. */
export const secretInAddress = () => /^#([0-9a-f]{32})$/i.exec(location.hash)?.[1];

/** Moves the secret from the address into this origin's storage, where other tabs and copied links find it. */
function takeSecret() {
  const given = secretInAddress();
  if (given) history.replaceState(null, "", "#/");
  try {
    if (given) localStorage.setItem(SECRET, given);
    return localStorage.getItem(SECRET) ?? "";
  } catch {
    // The browser forbids storage. The secret then lasts as long as this page.
    return given ?? "";
  }
}

export class Server {
  headers = { [SECRET]: takeSecret() };
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  /** @returns {Promise<Setup>} */
  setup() {
    return this.#inTurn("/api/setup");
  }

  /** @param {number | string} after @returns {Promise<ClusterAnswer>} */
  cluster(after) {
    return this.#inTurn(`/api/cluster?after=${after}`);
  }

  /** @param {string} action @param {number} replica @returns {Promise<Testnet>} */
  control(action, replica) {
    return this.#inTurn("/api/testnet", { do: action, replica });
  }

  /**
   * Makes one call at a time: all tabs share the browser's six connections to the program.
   * @param {string} path @param {object} [body] @returns {Promise<any>}
   */
  #inTurn(path, body) {
    const answer = this.#last.then(() => this.#call(path, body));
    this.#last = answer.catch(() => {});
    return answer;
  }

  /** @param {string} path @param {object} [body] */
  async #call(path, body) {
    const headers = { ...this.headers, ...(body && { "content-type": "application/json" }) };
    const request = { headers, method: body ? "POST" : "GET", body: body ? JSON.stringify(body) : null };
    const response = await fetch(path, { ...request, signal: AbortSignal.timeout(TIMEOUT_MS) }).catch(() => {
      throw new ServerError("the program that served this page does not answer", 0);
    });
    if (response.ok) return response.json();
    const { error = `status ${response.status}`, why, fix } = await response.json().catch(() => ({}));
    throw new ServerError([why ?? error, fix].filter(Boolean).join("; "), response.status);
  }
}
