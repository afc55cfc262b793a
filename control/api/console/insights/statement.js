// One statement: its time and calls, and the history of its plans.

import { call, link, ofBranch } from "../api.js";
import { chartGrid, rangeChoice } from "../charts.js";
import { count, dateTime, decimal, duration } from "../format.js";
import { lineDifference } from "../lines.js";
import { badge, card, empty, h, refill } from "../widgets.js";

const mean = plan => plan.totalMs / plan.calls;
const ofSameStatement = (one, other) => ["node", "role", "queryId"].every(key => one[key] === other[key]);
/** Estimates, and whether a value is a constant or a parameter, are no difference between plans. */
const structure = line => line.replace(/ {2}\(cost=.*/, "").replace(/\$\d+/g, "?").replace(/^ *(-> +)?/, "");

function verdict(plan, previous) {
  if (!plan.calls || !previous?.calls || !plan.totalMs || !previous.totalMs) return null;
  const factor = mean(plan) / mean(previous);
  if (factor > 1.2) return badge("bad", `${decimal(factor)} times slower`);
  return factor < 1 / 1.2 ? badge("good", `${decimal(1 / factor)} times faster`) : badge("plain", "about as fast");
}

/** `plans` are the newest first. Equal plans have the same number. */
function period(plan, at, plans) {
  const number = id => [...new Set(plans.map(one => one.planId).reverse())].indexOf(id) + 1;
  const previous = plans.slice(at + 1).find(other => ofSameStatement(plan, other) && other.planId === plan.previousPlanId);
  const isLatest = !plans.some(other => ofSameStatement(plan, other) && new Date(other.lastUseTime) > new Date(plan.lastUseTime));
  const title = [
    `Plan ${number(plan.planId)}`,
    isLatest && badge("good.dot", "used last"),
    plan.previousPlanId && badge("warn", previous ? `changed from plan ${number(previous.planId)}` : "changed"),
    verdict(plan, previous),
  ];
  const cost = plan.calls ? [`Calls ${count(plan.calls)}`, `Mean ${duration(mean(plan) / 1000)}`, `Rows per call ${decimal(plan.rows / plan.calls)}`] : ["No call has completed"];
  const facts = [`${dateTime(plan.firstUseTime)} to ${dateTime(plan.lastUseTime)}`, `${plan.role} on ${plan.node}`];
  const text = lineDifference(previous?.plan ?? plan.plan, plan.plan, structure);
  return card(title, h("span.numbers", cost.map(part => h("span", part))), h("div.body.period", h("small", facts.join(" · ")), text));
}

export function statement(parameters) {
  const meant = { database: parameters.get("database") ?? "postgres", statement: parameters.get("statement") ?? "" };
  let changes = [];
  const [list, charts] = [h("div.stack"), chartGrid(["statementTime", "statementCalls"], () => meant, () => changes)];
  const refresh = async () => {
    const { plans, unreachable } = await call(ofBranch("plans", meant));
    changes = plans.filter(plan => plan.previousPlanId).map(plan => ({ time: plan.firstUseTime, label: "Plan changed" }));
    const none = "No plans. Only single queries and data changes have them, and a compute forgets them when it stops or is suspended.";
    const missing = unreachable.length > 0 && h("p.notice.warn", `No answer from ${unreachable.join(", ")}, so plans may be missing.`);
    refill(list, missing, plans.length ? plans.map(period) : card(null, null, empty(none)));
    await charts.refresh();
  };
  const text = card(`Statement in ${meant.database}`, h("a", { href: link("insights") }, "All statements"), h("div.body", h("pre.statement", meant.statement)));
  return { actions: rangeChoice(), content: [text, charts.element, h("p.remark", "The charts have only the times at which it was among the 16 costliest statements of its compute."), list], seconds: 5, refresh };
}
