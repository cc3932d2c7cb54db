// Who runs the ledger and who may use it: members, epochs and the registry.

import { hex } from "../sdk/index.js";
import { wholeHash, wholeKey } from "../ui/data.js";
import { h } from "../ui/dom.js";
import { button, card, disclosure, empty, fields, folded, heading, link, table, verified } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { count, list, moment, number, shortKey } from "../ui/words.js";
import { hearingCard } from "./hearing.js";
import { listTag, listWarning, readList } from "./lists.js";
import { proposalsCard } from "./proposals.js";
import { predecessorCard } from "./reopened.js";

/** @typedef {import("../live/live.js").Live} Live */
/** @typedef {import("../sdk/index.js").Trust} Trust */

const PAGE = 10;
const MAX_EPOCHS = 10;
/** No true name is longer. */
const MAX_NAME = 255;
const MODES = {
  open: "any key may read and write",
  closed: "anyone may read, and registered keys may write",
  private: "only registered keys may read or write",
};

/** No signature covers an address, so the verified card shows none. @param {Trust} trust */
function membersCard({ epoch, members }) {
  const rows = members.members.map(({ name, vote }, seat) => ({
    key: name,
    cells: [
      [
        h("b", null, name),
        members.isPair && [" ", seat === 0 ? h("span.tag.primary", null, "Primary") : h("span.tag", null, "Standby")],
      ],
      h("code.soft", null, shortKey(vote)),
    ],
  }));
  return card(
    `Members of epoch ${number(epoch)}`,
    verified(),
    rows.length > PAGE ? table("pairs dense", [], rows) : table("pairs", ["Name", "Key that signs its votes"], rows),
    disclosure(members, "keys", () =>
      fields(
        members.members.map(({ name, vote, transport }) => [
          name,
          [h("p", null, "vote: ", wholeKey(vote)), h("p", null, "transport: ", wholeKey(transport))],
        ]),
      ),
    ),
  );
}

/** @param {Trust} trust @param {number} epoch */
function changeOf({ sets }, epoch) {
  if (epoch === 0) return `${count(sets[0].members.length, "member")} in the genesis`;
  const [before, after] = [sets[epoch - 1].members, sets[epoch].members];
  /** @param {typeof before} these @param {typeof before} those */
  const only = (these, those) =>
    these.filter(({ name }) => !those.some((other) => other.name === name)).map(({ name }) => name);
  /** @param {typeof before[number]} member */
  const identity = ({ vote, transport, store }) => [vote, transport, store ?? new Uint8Array()].map(hex).join();
  const promoted =
    sets[epoch].isPair && !(sets[epoch - 1].isPair && before[0].name === after[0].name) ? after[0] : null;
  /** A promotion records the store of a member of the genesis. @param {typeof before[number]} old @param {typeof old} member */
  const isPromoted = (old, member) =>
    member === promoted && !old.store && identity(old) === identity({ ...member, store: null });
  const renewed = after.filter((member) =>
    before.some((old) => old.name === member.name && identity(old) !== identity(member) && !isPromoted(old, member)),
  );
  const changes = [
    [only(after, before), "joined"],
    [only(before, after), "left"],
    [renewed.map(({ name }) => name), "got new keys or a new disk"],
    [promoted ? [promoted.name] : [], "became the primary"],
  ];
  const told = changes.flatMap(([names, what]) => (names.length > 0 ? `${list([...names])} ${what}` : []));
  return told.join("; ") || `tolerates ${count(sets[epoch].faults, "faulty member")}`;
}

/** @param {Trust} trust */
function epochsCard(trust) {
  const rows = trust.sets.map(({ after }, epoch) => {
    const cells = [
      [h("b", null, number(epoch)), h("span.soft", null, `\u2003${changeOf(trust, epoch)}`)],
      h("span.soft", null, epoch === 0 ? "from the start" : `from block ${number(after + 1n)}`),
    ];
    return { key: String(epoch), href: epoch > 0 ? to.block(after) : undefined, cells };
  });
  const newest = folded(rows.length, "epochs", () => ({
    items: rows.toReversed(),
    isFirst: (index) => index < MAX_EPOCHS,
    view: (shown) => table("pairs wraps", [], shown),
  }));
  return card("Epochs", verified(), newest);
}

/** @param {Live} live */
const genesisCard = ({ genesis }) =>
  card(
    "The pinned genesis",
    null,
    fields([
      ["Ledger", genesis.name],
      ["Id", wholeHash(genesis.id)],
      ["Created", moment(genesis.createdMs)],
      ["Application", link("#/roles", genesis.app)],
    ]),
    h("footer", null, "Everything green follows from this id. Compare it with the one that the members gave you."),
  );

/** Returns the view of one list of the registry. @param {Live} live @param {"clients" | "operators"} list @param {AbortSignal} signal */
function registryCard({ ledger }, list, signal) {
  /** @type {Uint8Array | null} */
  let after = null;
  const task = new Task(() => readList((options) => ledger.access({ ...options, list, after, limit: PAGE }), signal));
  /** @param {string} title @param {Uint8Array | null} from */
  const turn = (title, from) => button(title, () => [(after = from), task.run()]);
  /** @param {NonNullable<typeof task.value>} read */
  function body(read) {
    const page = read.found;
    const rows = page[list].map((each) => {
      const isFrozen = "record" in each && each.record?.frozen;
      return {
        key: hex(each.key),
        href: to.client(each.key),
        cells: [
          each.name.slice(0, MAX_NAME),
          [isFrozen && [h("span.tag.warning", null, "Frozen"), " "], h("code.soft", null, shortKey(each.key))],
        ],
      };
    });
    const rule =
      list === "clients"
        ? `The ledger is ${page.registry}: ${MODES[page.registry]}.`
        : `A change needs ${count(page.approvals, "approval")}.`;
    const turning =
      (after || page.next) && h("div.end", null, after && turn("First", null), page.next && turn("Next", page.next));
    return [
      listWarning(read),
      rows.length > 0 ? table("pairs", [], rows) : empty(`No ${list} are registered.`),
      h("footer", null, rule, turning),
    ];
  }
  return () => card(list === "clients" ? "Clients" : "Operators", listTag(task.value), task.show(`the ${list}`, body));
}

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function membersPage({ live, signal }) {
  const [clients, operators, proposals] = [
    registryCard(live, "clients", signal),
    registryCard(live, "operators", signal),
    proposalsCard(live.ledger, signal),
  ];
  function view() {
    const [{ trust }, { names, quorum, faults, isPair }] = [live.ledger, live.members];
    const tolerated =
      faults > 0
        ? `The ledger stays correct even if ${count(faults, "member lies", "members lie")}.`
        : "The ledger tolerates no member that lies.";
    const stacks = [
      [membersCard(trust), epochsCard(trust), genesisCard(live), predecessorCard(live), proposals()],
      [hearingCard(live.cluster.replicas), operators(), clients()],
    ];
    return [
      heading(`${count(names.length, "member keeps", "members keep")} this ledger.`, [
        h(
          "b",
          null,
          `A commit needs ${isPair ? `the signature of ${names[0]}, the primary` : count(quorum, "signature")}.`,
        ),
        isPair && ` ${names[1]} keeps a copy, and never takes over by itself.`,
        ` ${tolerated}`,
      ]),
      h(
        "div.columns.halves.loose",
        null,
        stacks.map((cards) => h("div.stack", null, cards)),
      ),
    ];
  }
  return { title: "Members", section: "Members", view };
}
