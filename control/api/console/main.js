// The frame of the console: sign-in, navigation, and the refreshing of the present page.
//
// A page is a function of the address's parameters. It returns its `content`, its `actions` for the heading, and optionally
// `refresh`, which is called every `seconds`, and `leave`, and a `title` for the heading.

import { call, context, link, token } from "./api.js";
import { backups } from "./cluster/backups.js";
import { branches } from "./cluster/branches.js";
import { events } from "./cluster/events.js";
import { nodes, processStatus } from "./cluster/nodes.js";
import { storage } from "./cluster/storage.js";
import { showConnection } from "./connect.js";
import { editor } from "./editor/editor.js";
import { counted, shortName } from "./format.js";
import { advisor } from "./insights/advisor.js";
import { budgets } from "./insights/budgets.js";
import { insights, monitoring } from "./insights/insights.js";
import { statement } from "./insights/statement.js";
import { overview } from "./overview.js";
import { replication } from "./replication.js";
import { schemaDiff } from "./schema/diff.js";
import { roles } from "./schema/roles.js";
import { tablePage } from "./schema/table.js";
import { tables } from "./schema/tables.js";
import { sessions } from "./sessions.js";
import { badge, field, fill, h, icon, refill, select } from "./widgets.js";

const CLUSTER_PAGES = {
  overview: ["Overview", overview],
  branches: ["Branches", branches],
  storage: ["Storage", storage],
  backups: ["Backups", backups],
  nodes: ["Nodes", nodes],
  events: ["Events", events],
};
const BRANCH_PAGES = {
  editor: ["SQL editor", editor],
  tables: ["Tables", tables],
  diff: ["Schema diff", schemaDiff],
  roles: ["Roles, databases", roles],
  sessions: ["Sessions", sessions],
  replication: ["Replication", replication],
  insights: ["Query insights", insights],
  advisor: ["Index advisor", advisor],
  budgets: ["Budgets", budgets],
  monitoring: ["Monitoring", monitoring],
};
/** Pages of one object, each with the page that leads to it. */
const DETAIL_PAGES = {
  table: ["Table", tablePage, "tables"],
  statement: ["Statement", statement, "insights"],
};
const PAGES = { ...CLUSTER_PAGES, ...BRANCH_PAGES, ...DETAIL_PAGES };
/** The last known cluster, so that the console can be reloaded while the log service is away. */
const REMEMBERED = "cluster";

const [navigation, main, state, branchChoice] = [h("nav"), h("main"), h("a.state"), h("div.branch")];
const logo = () => h("div.logo", h("img", { src: "/console/icon.svg", alt: "" }), "Alluvium");
let shown = null;
let branchNames = [];

/** Calls `refresh` now, at an interval while the tab is visible, and after each dialog. Returns the function that ends this. */
function repeat(refresh, seconds, report) {
  let [timer, isOver, isRunning, isAgain] = [null, false, false, false];
  const run = async () => {
    clearTimeout(timer);
    isAgain = isRunning;
    if (isRunning) return;
    isRunning = true;
    if (!document.hidden) await refresh().then(() => report(null), report);
    isRunning = false;
    if (!isOver) timer = setTimeout(run, isAgain ? 0 : seconds * 1000);
  };
  const listening = new AbortController();
  for (const name of ["refresh", "resize", "visibilitychange"]) addEventListener(name, run, { signal: listening.signal });
  run();
  return () => {
    isOver = true;
    clearTimeout(timer);
    listening.abort();
  };
}

function show(title, page, remark) {
  shown?.();
  const problem = h("p.problem", { role: "alert" });
  document.title = `${title} · Alluvium`;
  fill(main, h("div.heading", h("h1", page.title ?? title, remark), h("div.actions", page.actions)), problem, page.content);
  main.ariaBusy = page.refresh ? "true" : null;
  const report = error => {
    if (problem.isConnected) main.ariaBusy = null;
    fill(problem, error && `Cannot refresh: ${error.message}`);
  };
  const stop = page.refresh && repeat(page.refresh, page.seconds, report);
  shown = () => [stop, page.leave].forEach(end => end?.());
}

function showBranches() {
  const names = branchNames.includes(context.branch) ? branchNames : [context.branch, ...branchNames];
  if (branchChoice.dataset.shown === `${context.branch} ${names}`) return;
  branchChoice.dataset.shown = `${context.branch} ${names}`;
  const choose = branch => (location.hash = link(location.hash.slice(1).split("?")[0], { ...Object.fromEntries(new URLSearchParams(location.hash.split("?")[1])), branch }));
  fill(branchChoice, select("Branch", names, context.branch, choose));
}

function route() {
  const [asked, query] = location.hash.slice(1).split("?");
  const name = Object.hasOwn(PAGES, asked) ? asked : "overview";
  const parameters = new URLSearchParams(query);
  context.branch = parameters.get("branch") || "main";
  const links = pages => Object.entries(pages).map(([key, [title]]) => h("a", { href: link(key), ariaCurrent: key === (PAGES[name][2] ?? name) ? "page" : null }, icon(key), title));
  showBranches();
  fill(navigation, h("h6", "Cluster"), links(CLUSTER_PAGES), h("h6", "Branch"), branchChoice, links(BRANCH_PAGES));
  const [title, page] = PAGES[name];
  show(title, page(parameters), (!(name in CLUSTER_PAGES) || name === "overview") && badge("plain", context.branch));
}

async function refreshFrame() {
  const health = await call("health");
  const tone = { OK: "good", WARNING: "warn", ERROR: "bad" }[health.state];
  state.href = link("nodes");
  refill(state, badge(`${tone}.dot`, health.state === "OK" ? "Healthy" : counted(health.problems.length, "problem")));
  if (health.state === "ERROR") return;
  branchNames = (await call("branches")).branches.filter(branch => branch.state === "READY").map(shortName);
  showBranches();
}

function signOut() {
  token.set(null);
  sessionStorage.clear();
  location.reload();
}

function signIn(message) {
  const input = h("input", { type: "password", autocomplete: "off", required: true });
  const onsubmit = event => {
    event.preventDefault();
    token.set(input.value.trim());
    start();
  };
  const help = "alluvium ctl secrets prints the tokens of a cluster.";
  fill(document.body, h("form.card.sign-in", { onsubmit }, logo(), field("API token", input, help), h("p.problem", message), h("button.primary", "Sign in")));
  input.focus();
}

async function start() {
  try {
    context.cluster = await call("/v1/clusters").then(found => found.clusters[0], error => {
      if (error.status === 503 && sessionStorage.getItem(REMEMBERED)) return JSON.parse(sessionStorage.getItem(REMEMBERED));
      throw error;
    });
    sessionStorage.setItem(REMEMBERED, JSON.stringify(context.cluster));
    await call("endpoints");
  } catch (error) {
    if (error.status === 401) return signIn(error.message.includes("--tokens") ? error.message : token.get() && "This token is not known.");
    // The admin port of a single tier, or a cluster that cannot be read.
    fill(document.body, h("div.alone", logo(), main));
    return show("This process", processStatus(error.status === 404 ? null : error));
  }
  const { cluster } = context;
  const footer = h("footer", h("a", { href: "/v1/reference" }, "API"), h("a", { href: "/metrics" }, "Metrics"), h("span", cluster.version));
  const connect = h("button.primary", { onclick: () => showConnection(context.branch) }, "Connect");
  const account = [!cluster.canOperate && badge("plain", "read only"), token.get() && h("button", { onclick: signOut }, "Sign out")];
  const top = h("header.top", h("span.cluster", h("small", "Cluster"), shortName(cluster)), state, h("div.actions", account, connect));
  fill(document.body, h("div.frame", h("aside", logo(), navigation, footer), h("div.content", top, main)));
  addEventListener("hashchange", route);
  route();
  repeat(refreshFrame, 3, error => {
    if (error?.status === 401) location.reload();
    else if (error) refill(state, badge("bad.dot", "No answer"));
  });
}

start();
