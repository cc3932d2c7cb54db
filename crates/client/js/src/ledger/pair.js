// What the members of a pair say about themselves. Nothing proves it, so it only steers whom the client asks.

/** @import { Status } from "../wire/messages.js" */

/** @param {Status} status */
export const saysPrimary = ({ pair }) => ["in-step", "alone", "handing-over"].includes(pair?.state ?? "");

/** @param {Status} status */
export const saysStandby = ({ pair }) => ["following", "primary-away"].includes(pair?.state ?? "");
