// The first page: problems, the branch's activity, its connection string, and the last events.

import { call, context, link, ofBranch } from "./api.js";
import { chartGrid, rangeChoice } from "./charts.js";
import { connectionPanel } from "./connect.js";
import { eventList } from "./cluster/events.js";
import { bytes, count, decimal, duration, percent } from "./format.js";
import { problems } from "./cluster/nodes.js";
import { card, empty, fill, h, refill, tile } from "./widgets.js";

function tiles(insights, { charts }) {
  const series = (name, at = 0) => charts.find(chart => chart.name === name).series[at].values.filter(value => value !== null);
  const recent = values => values.slice(-3).reduce((sum, value, _, all) => sum + value / all.length, 0);
  const [sessions, latency] = [series("sessions"), series("latency")];
  const { hitRate } = insights.cacheTiers[0];
  return [
    tile("Transactions", `${decimal(recent(series("transactions")))}/s`, `${decimal(recent(series("transactions", 1)))}/s rolled back`),
    tile("Sessions", count(sessions.at(-1) ?? 0), `${decimal(insights.loadSeconds / Math.max(1, insights.observedSeconds))} active on average`),
    tile("Statement time", latency.length ? duration(recent(latency) / 1000) : "–", "mean"),
    tile("Memory hit rate", hitRate === undefined ? "–" : percent(hitRate), "last minute"),
    tile("Working set", bytes(insights.workingSetBytes), `of ${bytes(insights.cacheBytes)} cache`),
  ];
}

export function overview() {
  const [trouble, numbers, connection, recent] = [h("div"), h("div.tiles"), h("div.body", empty("Loading…")), h("div", empty("Loading…"))];
  const charts = chartGrid(["transactions", "load"]);
  const connect = () => connectionPanel(context.branch).catch(error => empty(error.message)).then(panel => fill(connection, panel));
  connect();
  const lastMinute = [ofBranch("insights", { seconds: 60 }), ofBranch("charts", { seconds: 60, charts: "transactions,sessions,latency" })];
  return {
    actions: rangeChoice(),
    content: [trouble, numbers, charts.element, h("div.grid", card("Connect", null, connection), card("Recent events", h("a", { href: link("events") }, "All events"), recent))],
    seconds: 5,
    refresh: () => Promise.all([
      call("health").then(health => refill(trouble, problems(health))),
      Promise.all(lastMinute.map(path => call(path))).then(found => refill(numbers, tiles(...found))),
      charts.refresh(),
      call("events?pageSize=4").then(found => refill(recent, eventList(found.events))),
    ]),
  };
}
