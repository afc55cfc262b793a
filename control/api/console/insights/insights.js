// Query insights, and the page of all other charts.

import { call, context, link, ofBranch } from "../api.js";
import { chartGrid, range, rangeChoice } from "../charts.js";
import { bytes, count, dateTime, decimal, duration, percent } from "../format.js";
import { badge, bar, card, fill, h, refill, select, table, tile } from "../widgets.js";

/** The colours that the chart of the load has. */
const WAIT_COLORS = { CPU: "#14a88b", Lock: "#e5604d", PageRead: "#4c8dee", Log: "#e9a23b", Backpressure: "#a472e6", Client: "#d96aa7", Sleep: "#8b95a3", Budget: "#a8763e", ReadPool: "#3fb8d4" };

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

const SPLITS = [["statements", "By statement"], ["databases", "By database"], ["roles", "By role"], ["applications", "By application"], ["addresses", "By client address"]];
/** Changes of plans that the page lists. */
const MAX_CHANGES = 10;

/** The column of bars for some entries that have a load. */
function waitColumn(heading, entries) {
  const largest = Math.max(0.001, ...entries.map(one => one.loadSeconds));
  const waits = one => Object.entries(one.waits).map(([wait, seconds]) => ({ share: seconds / largest, color: WAIT_COLORS[wait], title: `${wait}: ${duration(seconds)}` }));
  return [heading, one => bar(waits(one))];
}

const shareColumn = found => [">Share", one => percent(one.loadSeconds / Math.max(0.001, found.loadSeconds))];
const statementLink = ({ database, statement }) => h("a.quiet", { href: link("statement", { database, statement }) }, h("code.statement", statement));

function statements(found, changes) {
  const hasChanged = one => changes.some(plan => plan.database === one.database && plan.statement === one.statement);
  const columns = [
    ["Statement", one => h("div.marked", statementLink(one), hasChanged(one) && badge("warn", "plan changed"))],
    ["Database", one => h("span.name", one.database)],
    waitColumn("Load by wait event", found.statements),
    shareColumn(found),
    [">Calls", one => (one.calls ? count(one.calls) : "–")],
    [">Mean time", one => (one.calls ? duration(one.totalMs / one.calls / 1000) : "–")],
    [">Rows per call", one => (one.calls ? decimal(one.rows / one.calls) : "–")],
  ];
  return table(columns, found.statements, "No statements in this time range.");
}

function shares(found, key, heading) {
  const name = one => (one.name ? h("span.name", one.name) : h("span.remark", one.name === "" ? "none" : "others"));
  return card(null, null, table([[heading, name], waitColumn("Load", found[key]), shareColumn(found)], found[key], `No load by ${heading.toLowerCase()}.`));
}

function planChanges(changes) {
  const columns = [
    ["Statement", statementLink],
    ["Role", plan => h("span.name", plan.role)],
    ["Compute", plan => plan.node],
    ["Changed", plan => h("time", dateTime(plan.firstUseTime))],
    [">Calls", plan => count(plan.calls)],
    [">Mean time", plan => (plan.calls ? duration(plan.totalMs / plan.calls / 1000) : "–")],
  ];
  const title = ["Changes of plans", changes.length > MAX_CHANGES && h("small", `the last ${MAX_CHANGES}`)];
  return changes.length > 0 && card(title, null, table(columns, changes.slice(0, MAX_CHANGES)));
}

export function insights() {
  const [node, list, clients, changed] = [nodeChoice(), h("div"), h("div.thirds"), h("div.changes")];
  const split = select("Split of the load", SPLITS, "statements", () => dispatchEvent(new Event("refresh")));
  const charts = chartGrid(() => ["load", split.value], node.parameters);
  const refresh = async () => {
    await charts.refresh();
    const found = await call(ofBranch("insights", { seconds: range(), ...node.parameters() }));
    refill(clients, shares(found, "roles", "Role"), shares(found, "applications", "Application"), shares(found, "addresses", "Client address"), shares(found, "databases", "Database"));
    const isShown = plan => Date.now() - new Date(plan.firstUseTime) < range() * 1000 && (node.parameters().node ?? plan.node) === plan.node;
    let changes = [];
    try {
      changes = (await call(ofBranch("plans"))).plans.filter(isShown);
    } finally {
      // The history is also there while the log service is away, and the plans are not.
      refill(list, statements(found, changes));
      refill(changed, planChanges(changes));
    }
  };
  return { actions: [split, node.element, rangeChoice()], content: [charts.element, clients, changed, card("Top statements", null, list)], seconds: 5, refresh };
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
  const charts = chartGrid(["cpu", "memory", "hitRate", "workingSet", "pageReads", "transactions", "latency", "sessions", "log", "lag"], node.parameters);
  const refresh = async () => {
    await charts.refresh();
    refill(tiles, cacheTiles(await call(ofBranch("insights", { seconds: range(), ...node.parameters() }))));
  };
  return { actions: [node.element, rangeChoice()], content: [tiles, charts.element], seconds: 5, refresh };
}
