// Sessions in a directory, which outlive the process and which several processes can share.
//
// Node.js cannot lock files, and a lock file would outlive a crash. So the session's id and next number are the name
// of an empty file, and taking a number renames it. Of several processes that try the same rename, only one succeeds.
//
// Windows differs. It renames a file by opening it first, so two processes can both succeed. But there Node.js can
// open a file exclusively, which is a lock that ends with the process.
import { constants } from "node:fs";
import { mkdir, open, readFile, readdir, rename, rm } from "node:fs/promises";
import { join, resolve } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { InputError } from "../errors.js";
import { fromHex, hex } from "../format/bytes.js";
import { randomSession } from "../ledger/session.js";

/** @import { SessionNumber, Sessions } from "../ledger/session.js" */

/** libuv's `UV_FS_O_EXLOCK` on Windows, for which Node.js has no name. */
const EXCLUSIVE = 0x1000_0000;
/** Only the owner may read the directories, because they hold transactions of what may be a private ledger. */
const PRIVATE = { recursive: true, mode: 0o700 };
const RETRY_MS = 2;
/** How long another program, such as a virus scanner, may keep a file from the client on Windows. */
const IN_USE_MS = 2_000;

/** @param {string} directory It is created if it is missing. @returns {Sessions} */
export function fileSessions(directory) {
  if (!directory) throw new InputError("sessions must name a directory");
  const root = resolve(directory);
  return (ledger, sender) => {
    const own = join(root, `${hex(ledger).slice(0, 16)}-${hex(sender).slice(0, 16)}`);
    const pending = join(root, "pending");
    const file = (/** @type {Uint8Array} */ txid) => join(pending, `${hex(txid)}.tx`);
    return {
      take: () => update(own, ({ session, number }) => ({ session, number: number + 1n })),
      renew: async (full) => void (await update(own, (now) => (now.session === full ? fresh() : now))),
      async keep(txid, signed) {
        await mkdir(pending, PRIVATE);
        await sync(file(txid), "w", hex(signed));
        if (!isWindows()) await sync(pending, "r");
      },
      forget: (txid) => rm(file(txid), { force: true }),
      pending: () => readPending(pending),
    };
  };
}

const fresh = () => ({ session: randomSession(), number: 0n });

/**
 * Changes the stored state durably, and returns the state before the change.
 * @param {string} directory
 * @param {(now: SessionNumber) => SessionNumber} change
 */
async function update(directory, change) {
  await mkdir(directory, PRIVATE);
  const lock = isWindows() ? await openExclusively(join(directory, "lock")) : null;
  try {
    return await advance(directory, change);
  } finally {
    await lock?.close();
  }
}

/** Waits for as long as another holder has the file open. @param {string} path */
async function openExclusively(path) {
  for (; ; await sleep(RETRY_MS)) {
    try {
      return await open(path, constants.O_RDWR | constants.O_CREAT | EXCLUSIVE);
    } catch (error) {
      if (/** @type {any} */ (error).code !== "EBUSY") throw error;
    }
  }
}

/** Repeats a call that Windows refuses because the file is in use. @template T @param {() => Promise<T>} call */
async function patiently(call) {
  for (const end = performance.now() + IN_USE_MS; ; await sleep(RETRY_MS)) {
    try {
      return await call();
    } catch (error) {
      if (!isWindows() || !mayBeInUse(error) || performance.now() > end) throw error;
    }
  }
}

/** @param {string} directory @param {(now: SessionNumber) => SessionNumber} change */
async function advance(directory, change) {
  const path = (/** @type {SessionNumber} */ { session, number }) => join(directory, `${session}-${number}.next`);
  for (;;) {
    // Processes that begin at the same moment may each create a file. Every one is a valid session.
    const names = (await readdir(directory)).sort();
    const found = names.map((name) => /^(0|[1-9]\d{0,19})-(0|[1-9]\d{0,17})\.next$/.exec(name)).find(Boolean);
    const now = found ? { session: BigInt(found[1]), number: BigInt(found[2]) } : fresh();
    if (!found) await sync(path(now), "wx", "");
    const next = path(change(now));
    try {
      await patiently(() => rename(path(now), next));
    } catch (error) {
      if (isMissing(error)) continue;
      throw error;
    }
    // Windows cannot sync a directory that is open for reading. A sync of the file covers its name there.
    await (isWindows() ? sync(next, "r+") : sync(directory, "r"));
    return now;
  }
}

/** @param {string} path @param {string} flags @param {string} [text] */
async function sync(path, flags, text) {
  const file = await patiently(() => open(path, flags, 0o600));
  try {
    if (text) await file.writeFile(text);
    await file.sync();
  } finally {
    await file.close();
  }
}

/** @param {string} directory */
async function readPending(directory) {
  await mkdir(directory, PRIVATE);
  const found = [];
  for (const name of (await readdir(directory)).filter((one) => one.endsWith(".tx")).sort()) {
    try {
      found.push(fromHex((await patiently(() => readFile(join(directory, name), "utf8"))).trim()));
    } catch (error) {
      // Another process has just deleted the file, or crashed while writing it and so never sent the transaction.
      if (!isMissing(error) && !(error instanceof InputError)) throw error;
    }
  }
  return found;
}

/** @param {any} error */
const isMissing = (error) => error.code === "ENOENT";
/** @param {any} error */
const mayBeInUse = (error) => ["EBUSY", "EPERM", "EACCES"].includes(error.code);
const isWindows = () => process.platform === "win32";
