// Timing for loops that run as long as the user looks.

/** @param {number} ms @returns {Promise<void>} */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/** Resolves once the user can see this tab. */
export async function visible() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

/**
 * Runs `work` at most every `everyMs`, never twice at a time, and only while the tab is visible.
 * @param {number} everyMs @param {() => Promise<unknown>} work @param {AbortSignal} [signal]
 */
export async function repeat(everyMs, work, signal) {
  for (await visible(); !signal?.aborted; await visible()) {
    await Promise.all([work().catch(reportError), pause(everyMs)]);
  }
}
