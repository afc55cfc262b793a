// A plan of EXPLAIN (FORMAT JSON), drawn as a tree.

import { count, decimal, duration, percent } from "../format.js";
import { badge, bar, h } from "../widgets.js";

/** Properties that the head of a node shows. */
const IN_HEAD = /^(Node Type|Plans|Relation Name|Alias|Index Name|Subplan Name|Plan (Rows|Width)|(Startup|Total) Cost|Actual .*)$/;
/** An estimate of rows that is off by this factor is pointed out. */
const BAD_ESTIMATE = 10;

/** The time of a node with its inputs, or its cost if it was not run. */
const total = node => ("Actual Total Time" in node ? node["Actual Total Time"] * node["Actual Loops"] : node["Total Cost"] ?? 0);
const own = node => Math.max(0, total(node) - (node.Plans ?? []).reduce((sum, child) => sum + total(child), 0));
const sumOfOwn = node => (node.Plans ?? []).reduce((sum, child) => sum + sumOfOwn(child), own(node));

function drawn(node, whole) {
  const [wasRun, share] = ["Actual Rows" in node, whole > 0 ? own(node) / whole : 0];
  const [estimated, actual, loops] = [node["Plan Rows"], node["Actual Rows"], node["Actual Loops"]];
  const factor = wasRun && loops > 0 && estimated !== undefined ? Math.max(1, actual) / Math.max(1, estimated) : 1;
  const alias = node.Alias !== node["Relation Name"] && node.Alias;
  const source = [node["Relation Name"], alias, node["Index Name"] && `using ${node["Index Name"]}`].filter(Boolean).join(" ");
  const rows = wasRun ? `${Number.isInteger(actual) ? count(actual) : decimal(actual)} rows${loops > 1 ? ` × ${count(loops)}` : ""}` : estimated !== undefined && `about ${count(estimated)} rows`;
  const head = h("div.head",
    node["Subplan Name"] && badge("plain", String(node["Subplan Name"])), h("b", String(node["Node Type"])), h("code", source),
    (factor >= BAD_ESTIMATE || factor <= 1 / BAD_ESTIMATE) && badge("warn", `estimated ${count(estimated)} rows`),
    h("span.numbers", h("span", rows), h("span", wasRun ? duration(own(node) / 1000) : `cost ${decimal(own(node))}`),
      bar([{ share, color: share >= 0.5 ? "#e9a23b" : undefined }]), h("span.share", percent(share))));
  const properties = Object.entries(node).filter(([name, value]) => !IN_HEAD.test(name) && value !== 0 && value !== false);
  const details = properties.map(([name, value]) => h("div.property", h("span", name), h("code", typeof value === "object" ? JSON.stringify(value) : String(value))));
  return h("li", h("div.node", head, details), node.Plans && h("ul", node.Plans.map(child => drawn(child, whole))));
}

export function planTree([explained]) {
  const time = explained["Execution Time"];
  const remark = time === undefined ? "Estimates. Each node shows its own cost, without its inputs." : `Executed in ${duration(time / 1000)}. Each node shows its own time, without its inputs.`;
  return h("div.plan", h("p.remark", remark), h("ul", drawn(explained.Plan, sumOfOwn(explained.Plan))));
}
