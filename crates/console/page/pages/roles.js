// What clients may do: the ledger's applications and its roles, and one role with its holders.

import { permissionList, roleBudget } from "../proof/roles.js";
import { fromUtf8, hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, card, empty, fields, heading, icon, linkButton, reported, table, verified } from "../ui/parts.js";
import { address, decoded, to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { shortKey } from "../ui/words.js";
import { currentOrProven, outOfDate, subjectView } from "./subjects.js";

/** @typedef {import("./frame.js").Visit} Visit */
/** @typedef {import("./frame.js").Page} Page */

const PAGE = 10;
/** The list shows so many permissions of a role at first. */
const MAX_LISTED = 8;
/** No true name is longer. */
const MAX_NAME = 255;
const DEFAULT = "default";

/** @param {import("../sdk/index.js").Role} role */
const roleCard = (role) =>
  card(
    role.name,
    [verified(), role.name === DEFAULT && h("span.tag", null, "Every key")],
    permissionList(role, "This role allows nothing.", MAX_LISTED),
    h(
      "footer",
      null,
      `Budget: ${roleBudget(role)}.`,
      h("div.end", null, linkButton(to.role(role.name), "Open", icon("next"))),
    ),
  );

/** @param {Visit} visit @returns {Page} */
export function rolesPage({ live: { ledger }, query, signal }) {
  const after = fromUtf8(query.get("after") ?? null) || null;
  const roles = new Task(() =>
    currentOrProven((options) => ledger.roles({ ...options, after, limit: PAGE + 1 }), signal),
  );
  const applications = new Task(() => currentOrProven((options) => ledger.applications(options), signal));

  /** @param {NonNullable<typeof roles.value>} page */
  function rolesView({ found, whyNotCurrent }) {
    const last = found.roles.length > PAGE && found.roles[PAGE - 1].name;
    const turning = (after || last) && [
      linkButton(Boolean(after) && address("roles"), "First"),
      linkButton(last && address("roles", { after: last }), "Next", icon("next")),
    ];
    return [
      found.guarantee !== "current" && outOfDate(whyNotCurrent),
      found.roles.slice(0, PAGE).map(roleCard),
      card(
        "The list of roles",
        [reported(), h("div.end", null, turning)],
        empty("Each role above is proven whole, but a replica could leave one out. A client’s page has all its roles."),
      ),
    ];
  }

  /** @param {NonNullable<typeof applications.value>} page */
  function applicationsCard({ found, whyNotCurrent }) {
    const rows = found.applications.map((name, index) => ({
      key: name,
      cells: [h("b", null, name), h("span.soft", null, index === 0 ? "in the genesis" : "added by operators")],
    }));
    return card(
      "Applications",
      verified("Each verified"),
      table("pairs", [], rows),
      found.guarantee !== "current" && outOfDate(whyNotCurrent),
      h("footer", null, "Each application above is proven, but a replica could leave one out."),
    );
  }

  const view = () => [
    heading("Roles", [
      "A client may do what any of its roles allows, within the largest of their budgets. Every key has the role ",
      h("b", null, DEFAULT),
      ".",
    ]),
    h(
      "div.columns.loose",
      null,
      h("div.stack", null, roles.show("the roles", rolesView)),
      h("div.stack", null, applications.show("the applications", applicationsCard)),
    ),
  ];
  return { title: "Roles", section: "Roles", view };
}

/** Returns the view of those who have a role. @param {Visit} visit @param {string} name */
function holdersCard({ live: { ledger }, signal }, name) {
  if (name === DEFAULT) return () => card("Holders", null, empty("Every key has this role."));
  /** @type {Uint8Array | null} */
  let after = null;
  const task = new Task(() => ledger.access({ list: "holders", name, after, limit: PAGE, signal }));
  /** @param {string} title @param {Uint8Array | null} from */
  const turn = (title, from) => button(title, () => [(after = from), task.run()]);
  /** @param {NonNullable<typeof task.value>} page */
  function body({ clients, next }) {
    const rows = clients.slice(0, PAGE).map(({ key, name, record }) => ({
      key: hex(key),
      href: to.client(record?.newest ?? key),
      cells: [name.slice(0, MAX_NAME), h("code.soft", null, shortKey(record?.newest ?? key))],
    }));
    const none = next
      ? "None of these clients has this role. More follow."
      : `No ${after ? "further " : ""}client has this role.`;
    return [
      rows.length > 0 ? table("pairs", [], rows) : empty(none),
      (after || next) &&
        h("footer", null, h("div.end", null, after && turn("First", null), next && turn("Next", next))),
    ];
  }
  return () => card("Holders", reported(), task.show("the holders", body));
}

/** @param {Visit} visit @returns {Page} */
export function rolePage(visit) {
  const name = fromUtf8(decoded(visit.subject)) ?? "";
  const holders = holdersCard(visit, name);
  const view = subjectView(visit, {
    what: "role",
    read: (options) => visit.live.ledger.role(name, options),
    title: () => ["Role ", name.slice(0, MAX_NAME)],
    body: (role) => [permissionList(role, "This role allows nothing."), fields([["Budget", roleBudget(role)]])],
    beside: holders,
  });
  return { title: "Role", section: "Roles", view };
}
