// Reads the next signed rows of a watch, and notices a gateway that holds blocks back (X9).

import { ClientError, QuorateError } from "../errors.js";
import { MAX_U64 } from "../format/bytes.js";
import { changesAfter, decodeRow } from "../format/changes.js";
import { REGISTRY_KEY } from "../format/leaves.js";
import { rowsOf } from "../format/page.js";
import { isAgreed, isOnItsWay, saysRemoved } from "../ledger/failures.js";
import { Pages, asLevel } from "../ledger/pages.js";
import { currentState } from "../ledger/state.js";
import { sleep } from "../wire/waiting.js";
import { BlocksError } from "./feeds.js";
import { outvotingStrays } from "./strays.js";

/** @import { ChangeRow, Selector } from "../format/changes.js" */
/** @import { Core } from "../ledger/core.js" */
/** @import { Failure } from "../ledger/failures.js" */
/** @import { Gateway } from "../ledger/gateway.js" */
/**
 * Where a watch stands: the first block that it has not read, and whether its last page has ended at the gateway's newest.
 * @typedef {{ next: bigint, isAtNewest?: boolean, gateway?: Gateway }} Place
 */
/** The rows of some whole blocks. @typedef {{ rows: ChangeRow[], after: Place }} Read */

/** How long a gateway may wait for a row. */
const WAIT_MS = 2_000;
/** The least time between two questions to a gateway that has no new block, but does not wait for one. */
const IDLE_PAUSE_MS = 250;
/** How often a client with watches asks a quorum for the newest block, and how long that may take. */
const [CHECK_INTERVAL_MS, CHECK_LIMIT_MS] = [WAIT_MS, 3_000];
const UNCONFIRMED = "no quorum confirms the newest block, so the gateway could be holding changes back";
const FROM_BLOCKS = `to take whole blocks from one gateway, without expiries, ask for the guarantee "proven"`;

/** For each client: when its next check is due, and how many have failed in a row. @type {WeakMap<Core, { due: number, failures: number }>} */
const checks = new WeakMap();

/**
 * Starts a check if one is due, which raises `core.height`. Returns the gateway to ask first.
 * @param {Core} core @param {Place} place
 */
function checked(core, { next, isAtNewest, gateway }) {
  const [{ gateways, faults }, now] = [core, performance.now()];
  const check = checks.get(core) ?? { due: now + CHECK_INTERVAL_MS, failures: 0 };
  checks.set(core, check);
  if (now >= check.due) {
    check.due = now + CHECK_INTERVAL_MS;
    core
      .within({ timeoutMs: CHECK_LIMIT_MS }, (signal) => currentState(core, [REGISTRY_KEY], signal))
      .then(
        () => (check.failures = 0),
        () => check.failures++,
      );
  }
  // Without a quorum, a faulty gateway can hold rows back only for its turn.
  if (check.failures > 0 && gateways.length > faults) {
    return gateways[(gateways.indexOf(/** @type {Gateway} */ (gateway)) + 1) % gateways.length];
  }
  if (check.failures < 2 || !isAtNewest) return gateway;
  check.failures = 0;
  throw new BlocksError(next, [gateways[0].error("UNAVAILABLE", UNCONFIRMED)], false);
}

/**
 * Reads on from `place`. Waits for a row only at the newest block, and only if the client knows of no later one.
 * @param {Core} core @param {Selector[]} selectors @param {Place} place @param {boolean} retries
 * @param {AbortSignal} signal
 * @returns {Promise<Read>}
 */
export async function readRows(core, selectors, place, retries, signal) {
  /** @type {ChangeRow[]} */
  const rows = [];
  let [asked, prefer] = [{ selectors, from: place.next, skip: 0, to: MAX_U64 }, checked(core, place)];
  for (;;) {
    const since = asked.skip > 0 && asked.from > core.height ? asked.from : core.height;
    const [isIdle, begun] = [place.isAtNewest && since < asked.from, performance.now()];
    // A transport without streams has few connections, and a waiting call would hold one.
    const waitMs = isIdle && core.transport.streams !== false ? WAIT_MS : 0;
    const pages = new Pages(core, [asked], asLevel({ since }), { retries, once: { prefer, waitMs } });
    const page = await core
      .within({ signal, timeoutMs: core.timeoutMs + 2 * waitMs }, (signal) => pages.next(signal))
      .catch(async (error) => {
        signal.throwIfAborted();
        if (!retries || !(error instanceof QuorateError)) throw error;
        // A block that is on its way is awaited without a limit, like one that the ledger has yet to make.
        if (!isOnItsWay(pages.failures, core.faults)) throw await stopped(core, place.next, pages.failures, signal);
      });
    if (!page) continue;
    const { gateway, height } = pages.source;
    if (isIdle && height < asked.from) await sleep(begun + IDLE_PAUSE_MS - performance.now(), signal);
    for (const row of await pages.decode(page, () => rowsOf(page).map(decodeRow))) rows.push(row);
    const rest = changesAfter(asked, page.next);
    if (rest?.skip) [asked, prefer] = [rest, gateway];
    else {
      const next = rest?.from ?? (height < place.next ? place.next : height + 1n);
      return { rows, after: { next, isAtNewest: !rest, gateway } };
    }
  }
}

/** @param {Core} core @param {bigint} height @param {Failure[]} failures @param {AbortSignal} signal */
async function stopped(core, height, failures, signal) {
  const strays = await outvotingStrays(core, signal);
  if (strays) return new BlocksError(height, strays, false, true);
  const isRemoved = isAgreed(failures.filter(saysRemoved).length, core.gateways.length, core.faults);
  const reasons = failures.map((one) => (one instanceof ClientError && "reason" in one ? String(one.reason) : ""));
  const hasBlocks = reasons.some((one) =>
    ["NO_CHANGES", "OLD_MEMBERS", "TOO_FEW_SIGNERS", "UNSUPPORTED"].includes(one),
  );
  const error = new BlocksError(height, failures, isRemoved, false, { isOfRows: true });
  if (isRemoved) error.message += "; read the present state, and watch from the block after it";
  if (hasBlocks) error.message += `; ${FROM_BLOCKS}`;
  return error;
}
