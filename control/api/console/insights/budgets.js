// The CPU time and the waits of each budget.

import { call, ofBranch } from "../api.js";
import { chartGrid, rangeChoice } from "../charts.js";
import { bytes, count, duration } from "../format.js";
import { badge, card, h, refill, table } from "../widgets.js";

const outOf = (format, used, limit) => [format(used), limit > 0 && h("small", `of ${format(limit)}`)];
const time = seconds => (seconds > 0 ? duration(seconds) : "–");

const COLUMNS = [
  ["Branch", one => [h("b.name", one.branch), h("small", `weight ${one.branchWeight}, on ${one.node}`)]],
  ["Role", one => [h("span.name", one.role ?? "all others"), one.role && h("small", `weight ${one.cpuWeight}`)]],
  [">Sessions", one => count(one.sessions)],
  [">Running", one => outOf(count, one.active, one.maxActive)],
  ["State", one => [one.slowed && badge("warn", "slowed"), one.waiting > 0 && badge("warn", `${count(one.waiting)} waiting`)]],
  [">Memory", one => outOf(bytes, one.memoryBytes, one.maxMemoryBytes)],
  [">CPU time", one => time(one.cpuSeconds)],
  [">CPU wait", one => time(one.cpuWaitSeconds)],
  [">Queue wait", one => time(one.queueWaitSeconds)],
  [">Log wait", one => time(one.logWaitSeconds)],
  [">Refused", one => count(one.refusals)],
];

export function budgets() {
  const [trouble, list] = [h("div"), h("div")];
  const charts = chartGrid(["budgetCpu", "budgetWaits"]);
  const show = found => {
    refill(trouble, found.unreachable.length > 0 && h("ul.notice.warn", found.unreachable.map(node => h("li", `compute ${node} does not answer`))));
    refill(list, table(COLUMNS, found.budgets, "No budget is in use."));
  };
  const refresh = () => Promise.all([charts.refresh(), call(ofBranch("budgets")).then(show)]);
  return { actions: rangeChoice(), content: [trouble, charts.element, card("Present use and totals", null, list)], seconds: 5, refresh };
}
