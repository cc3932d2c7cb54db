// What clients may do: the ledger's applications and its roles, and one role with its holders.

import { permissionList, roleBudget } from "../proof/roles.js";
import { fromUtf8, hex } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { button, card, empty, fields, heading, icon, linkButton, table } from "../ui/parts.js";
import { address, decoded, to } from "../ui/routes.js";
import { Task } from "../ui/task.js";
import { shortKey } from "../ui/words.js";
import { listTag, listWarning, readList } from "./lists.js";
import { subjectView } from "./subjects.js";

/** @typedef {import("./frame.js").Visit} Visit */
/** @typedef {import("./frame.js").Page} Page */

const PAGE = 10;
/** The list shows so many permissions of a role at first. */
const MAX_LISTED = 8;
/** No true name is longer. */
const MAX_NAME = 255;
const DEFAULT = "default";

/** @param {import("../sdk/index.js").Role} role @param {import("../ui/dom.js").Child} tag */
const roleCard = (role, tag) =>
  card(
    role.name,
    [tag, role.name === DEFAULT && h("span.tag", null, "Every key")],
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
  const roles = new Task(() => readList((options) => ledger.roles({ ...options, after, limit: PAGE + 1 }), signal));
  const applications = new Task(() => readList((options) => ledger.applications(options), signal));

  /** @param {NonNullable<typeof roles.value>} page */
  function rolesView(page) {
    const { found } = page;
    const last = found.roles.length > PAGE && found.roles[PAGE - 1].name;
    const turning = (after || last) && [
      linkButton(Boolean(after) && address("roles"), "First"),
      linkButton(last && address("roles", { after: last }), "Next", icon("next")),
    ];
    return [
      listWarning(page),
      found.roles.slice(0, PAGE).map((role) => roleCard(role, listTag(page))),
      turning && card("More roles", h("div.end", null, turning)),
    ];
  }

  /** @param {NonNullable<typeof applications.value>} page */
  function applicationsCard(page) {
    const rows = page.found.applications.map((name, index) => ({
      key: name,
      cells: [h("b", null, name), h("span.soft", null, index === 0 ? "in the genesis" : "added by operators")],
    }));
    return card("Applications", listTag(page), table("pairs", [], rows), listWarning(page));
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
  const task = new Task(() =>
    readList((options) => ledger.access({ ...options, list: "holders", name, after, limit: PAGE }), signal),
  );
  /** @param {string} title @param {Uint8Array | null} from */
  const turn = (title, from) => button(title, () => [(after = from), task.run()]);
  /** @param {NonNullable<typeof task.value>} page */
  function body(page) {
    const { clients, next } = page.found;
    const rows = clients.map(({ key, name, record }) => ({
      key: hex(key),
      href: to.client(record?.newest ?? key),
      cells: [name.slice(0, MAX_NAME), h("code.soft", null, shortKey(record?.newest ?? key))],
    }));
    return [
      listWarning(page),
      rows.length > 0 ? table("pairs", [], rows) : empty(`No ${after ? "further " : ""}client has this role.`),
      (after || next) &&
        h("footer", null, h("div.end", null, after && turn("First", null), next && turn("Next", next))),
    ];
  }
  return () => card("Holders", listTag(task.value), task.show("the holders", body));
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
