// Permissions and budgets, in the words of the command line.

import { describeRange } from "../sdk/index.js";
import { h } from "../ui/dom.js";
import { empty, fields, link } from "../ui/parts.js";
import { to } from "../ui/routes.js";
import { exactSize } from "../ui/words.js";
import { deedList } from "./deeds.js";

/** @typedef {import("../sdk/index.js").Role} Role */
/** @typedef {Pick<Role, "permissions" | "otherGrants">} Stated */

/** A client can have thousands. */
const MAX_PERMISSIONS = 256;

/** @param {bigint | null} budget */
export const budgetText = (budget) => (budget === null ? "no limit" : `${exactSize(budget)} a day`);

/** The holders of a role without a budget have that of their other roles. @param {Role} role */
export const roleBudget = ({ name, budget }) =>
  budget === 0n && name !== "default" ? "none of its own" : budgetText(budget);

/** @param {string} name */
const roleLink = (name) => link(to.role(name), name);

/** @param {string | null} app */
const inApp = (app) => h("span.soft", null, app === null ? "all applications" : ["in ", app]);

/** Each permission as a verb and what it applies to. @param {Stated} stated @returns {import("./deeds.js").Deed[]} */
export function permissionDeeds({ permissions, otherGrants }) {
  const stated = permissions.map(({ verb, range, app }) => ({
    verb: verb === "write" && !range ? "read and write" : verb,
    subject: range
      ? [h("code.name", null, describeRange(range)), " ", inApp(app)]
      : app === null
        ? "all applications"
        : `the application ${app}`,
  }));
  const others = otherGrants.map((grant) => ({
    verb: [grant.read && "read", grant.write && "write"].filter(Boolean).join(" and "),
    subject: ["the state keys ", h("code.name", null, describeRange(grant)), " ", inApp(grant.app)],
  }));
  return [...stated, ...others];
}

/** @param {Stated} stated @param {string} none */
export function permissionList(stated, none, limit = MAX_PERMISSIONS) {
  if (stated.permissions.length + stated.otherGrants.length === 0) return empty(none);
  return deedList(stated, () => permissionDeeds(stated), { what: "permissions", limit });
}

/** A client's roles, and its use of its budget. @param {Awaited<ReturnType<import("../sdk/index.js").Ledger["rightsOf"]>>} rights */
export const allowanceFields = ({ roles, budget, used, isExhausted }) =>
  fields([
    ["Roles", roles.map(({ name }, index) => [index > 0 && ", ", roleLink(name)])],
    ["Budget", budgetText(budget)],
    ["Used", budget !== null && [exactSize(used), isExhausted && [" ", h("span.tag.warning", null, "Exhausted")]]],
  ]);
