// The overview: the verdict, the replicas, the newest blocks, and how one of them or the last view change came about.

import { Latest } from "../overview/latest.js";
import { ReplicasCard } from "../overview/replicas.js";
import { verdict } from "../overview/verdict.js";

/** @param {import("./frame.js").Visit} visit @returns {import("./frame.js").Page} */
export function overviewPage({ live, signal }) {
  const [replicas, latest] = [new ReplicasCard(live), new Latest(live, signal)];
  return { title: "Overview", section: "Overview", view: () => [verdict(live), replicas.view(), latest.view()] };
}
