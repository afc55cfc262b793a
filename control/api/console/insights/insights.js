// Query insights, and the page of all other charts.

import { call, context, ofBranch } from "../api.js";
import { chartGrid, range, rangeChoice } from "../charts.js";
import { bytes, count, decimal, duration, percent } from "../format.js";
import { ask, bar, card, fill, h, refill, select, table, tile } from "../widgets.js";

/** The colours that the chart of the load has. */
const WAIT_COLORS = { CPU: "#14a88b", Lock: "#e5604d", PageRead: "#4c8dee", Log: "#e9a23b", Backpressure: "#a472e6", Client: "#d96aa7", Sleep: "#8b95a3" };

/** A choice between the computes of the branch, and the parameters that it stands for. */
function nodeChoice() {
  const element = h("span");
  call("instances").then(({ instances }) => {
    const nodes = instances.filter(one => one.branch === context.branch).flatMap(one => one.nodes);
    const options = [["", "All computes"], ...nodes.map(node => node.id)];
    if (nodes.length > 1) fill(element, select("Compute", options, "", () => dispatchEvent(new Event("refresh"))));
  }, () => { /* The page's own requests report the error. */ });
  return { element, parameters: () => (element.firstChild?.value ? { node: element.firstChild.value } : {}) };
}

function statements(found) {
  const largest = Math.max(0.001, ...found.statements.map(one => one.loadSeconds));
  const waits = one => Object.entries(one.waits).map(([wait, seconds]) => ({ share: seconds / largest, color: WAIT_COLORS[wait], title: `${wait}: ${duration(seconds)}` }));
  const showWhole = one => () => ask({ title: `Statement in ${one.database}`, fields: [h("pre.statement", one.statement)] });
  const columns = [
    ["Statement", one => h("button.text", { onclick: showWhole(one) }, h("code.statement", one.statement))],
    ["Database", one => one.database],
    ["Load by wait event", one => bar(waits(one))],
    [">Share", one => percent(one.loadSeconds / Math.max(0.001, found.loadSeconds))],
    [">Calls", one => (one.calls ? count(one.calls) : "–")],
    [">Mean time", one => (one.calls ? duration(one.totalMs / one.calls / 1000) : "–")],
    [">Rows per call", one => (one.calls ? decimal(one.rows / one.calls) : "–")],
  ];
  return table(columns, found.statements, "No statements in this time range.");
}

export function insights() {
  const [node, list] = [nodeChoice(), h("div")];
  const charts = chartGrid(["load", "statements"], node.parameters);
  const refresh = async () => {
    await charts.refresh();
    refill(list, statements(await call(ofBranch("insights", { seconds: range(), ...node.parameters() }))));
  };
  return { actions: [node.element, rangeChoice()], content: [charts.element, card("Top statements", null, list)], seconds: 5, refresh };
}

function cacheTiles(found) {
  const title = name => `${name[0].toUpperCase()}${name.slice(1)}`;
  const [caches, [servers]] = [found.cacheTiers.slice(0, -1), found.cacheTiers.slice(-1)];
  return [
    caches.map(({ tier, pages, hitRate }) => tile(`${title(tier)} hit rate`, hitRate === undefined ? "–" : percent(hitRate), `${count(pages)} pages`)),
    tile("From page servers", count(servers.pages), "pages"),
    tile("Working set", bytes(found.workingSetBytes), `of ${bytes(found.cacheBytes)} cache in memory`),
  ];
}

export function monitoring() {
  const [node, tiles] = [nodeChoice(), h("div.tiles")];
  const charts = chartGrid(["hitRate", "workingSet", "pageReads", "transactions", "latency", "sessions", "log", "lag"], node.parameters);
  const refresh = async () => {
    await charts.refresh();
    refill(tiles, cacheTiles(await call(ofBranch("insights", { seconds: range(), ...node.parameters() }))));
  };
  return { actions: [node.element, rangeChoice()], content: [tiles, charts.element], seconds: 5, refresh };
}
