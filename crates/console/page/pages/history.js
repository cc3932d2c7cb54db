// The proven history of a key or a topic, newest first. A search may take long, so it goes a step at a time.

import { anchorOf } from "../proof/operations.js";
import { ReadDeniedError, hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, card, empty, notice, reported, table, verified } from "../ui/parts.js";
import { address } from "../ui/routes.js";
import { storedPreview } from "../ui/sealed.js";
import { STILL_FETCHING, Task, causeOf, forbidden, isOnItsWay } from "../ui/task.js";
import { age, moment, number } from "../ui/words.js";
import { reopenedFrom } from "./reopened.js";

/** @typedef {import("../sdk/index.js").PastWrite | import("../sdk/index.js").PastEntry} Write */
/** @typedef {AsyncIterable<Write> & { ended: string | null, completeFrom: bigint | null, predecessor: import("./reopened.js").Predecessor | null }} Search */

/** One step reads this many blocks, or finds this many writes. */
export const BLOCKS_AT_A_TIME = 2000;
const WRITES_AT_A_TIME = 20;

/**
 * Returns the card's view.
 * @param {Uint8Array} subject The key or the topic.
 * @param {Search} search @param {"block" | "entry"} unit What the search counts its progress in.
 * @param {ReturnType<typeof import("../proof/sender.js").senderView>} sender
 */
export function historyCard(subject, search, unit, sender) {
  /** @type {Write[]} */
  const writes = [];
  const task = new Task(async () => {
    const enough = writes.length + WRITES_AT_A_TIME;
    for await (const write of search) if (writes.push(write) >= enough) break;
  });

  /** @param {Write} write @param {number} index */
  function row(write, index) {
    const { value: written, height, timeMs, sender: key, txid } = write;
    const how = write.how === "append" ? `entry ${number(write.place)}` : write.how.replace("IfAbsent", " if absent");
    const when = age(timeMs);
    const what = written ? storedPreview(written) : h("span.soft", null, how === "expire" ? "expired" : "deleted");
    const time = h("span.soft", { title: moment(timeMs) }, when);
    const cells = [h("b", null, number(height)), h("span.soft", null, how), what, sender(key, false), time];
    const show = anchorOf(subject, write.how === "append" ? write.place : undefined);
    return { key: `${index} ${hex(txid)}`, href: address(`transaction/${hex(txid)}`, { show }), cells };
  }

  function progress() {
    const from = search.completeFrom === null ? "" : ` back to ${unit} ${number(search.completeFrom)}`;
    if (task.isBusy) return writes.length > 0 ? `Searching${from}…` : "Searching…";
    if (search.ended === "complete") return "This is the whole history.";
    if (search.ended === "reopened" && search.predecessor)
      return [`Searched back to the opening. ${reopenedFrom(search.predecessor)}`, reported()];
    if (search.ended === "pruned") return [`Searched${from}. The replicas keep no earlier blocks.`, reported()];
    return [
      from && `Searched${from}.`,
      h(
        "div.end",
        null,
        button("Search further back", () => task.run()),
      ),
    ];
  }

  return () =>
    task.error instanceof ReadDeniedError && writes.length === 0
      ? forbidden("this history", task.error)
      : card(
          "History",
          writes.length > 0 && verified(),
          writes.length > 0
            ? table("writes", ["Block", "How", "Value", "Sender", "Age"], writes.map(row))
            : !task.isBusy && !task.error && empty("No write was found."),
          isOnItsWay(task.error)
            ? notice("hint", "The search cannot go on yet.", STILL_FETCHING)
            : Boolean(task.error) && notice("fault", "The search has stopped.", causeOf(task.error)),
          h("footer", null, progress()),
        );
}
