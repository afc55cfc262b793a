// Instances with their nodes, and the processes of the other tiers.

import { call, context, post, remove } from "../api.js";
import { chartGrid, rangeChoice } from "../charts.js";
import { bytes, counted, decimal, duration, shortName, word } from "../format.js";
import { action, ask, badge, card, field, h, refill, table } from "../widgets.js";

const TONES = { MISSING: "bad", GONE: "bad", STARTING: "warn", DRAINING: "warn", MAINTENANCE: "warn", LEARNER: "warn", ABSENT: "warn", IDLE: "plain", SUSPENDED: "plain" };
const TIERS = { compute: "Other computes", cache: "Cache nodes", pages: "Page servers", compactor: "Compactors", log: "Log nodes" };
/** The history has a new value after this time. */
const HISTORY_STEP_MS = 5000;
const state = name => badge(`${TONES[name] ?? "good"}.dot`, word(name));

export function problems(health) {
  const tone = health.state === "ERROR" ? "bad" : "warn";
  return health.problems.length > 0 && h(`ul.notice.${tone}`, { role: "alert" }, health.problems.map(problem => h("li", problem.advice ? `${problem.message}. ${problem.advice}` : problem.message)));
}

function order(id, verb, title, text) {
  const run = () => post(`instances/${id}:${verb}`).then(() => `${title}: begun`);
  return action(title, () => ask({ title: `${title} ${id}?`, text, confirm: title, danger: true, run }));
}

function scale(id, pool) {
  const nodes = h("input", { type: "number", min: 0, max: 20, required: true, value: pool.nodeCount });
  const path = `instances/${id}?updateMask=readPoolConfig.nodeCount`;
  const run = () => call(path, { method: "PATCH", body: { readPoolConfig: { nodeCount: Number(nodes.value) } } }).then(() => "Scaling started");
  ask({ title: `Scale ${id}`, text: "Sessions on nodes that leave the pool are ended.", fields: [field("Nodes", nodes)], confirm: "Scale", run });
}

/** For each branch with an instance, the charts of the last minute's CPU and memory. */
async function recentUse(instances) {
  const branches = [...new Set(instances.filter(one => one.nodes.length).map(one => one.branch))];
  const charts = branch => call(`branches/${encodeURIComponent(branch)}/charts?charts=cpu,memory&seconds=60`).then(found => [branch, found.charts]);
  return new Map(await Promise.all(branches.map(charts)));
}

function instance(found, operations, use) {
  const latest = (chart, node, shown) => {
    const value = use.get(found.branch)?.[chart].series.find(series => series.name === node.id)?.values.slice(-3).findLast(value => value !== null);
    return value === undefined ? "" : shown(value);
  };
  const [id, pool] = [shortName(found), found.readPoolConfig];
  const hasStandby = found.nodes.some(node => node.state === "STANDBY");
  const actions = [
    pool && action("Scale", () => call(`instances/${id}`).then(now => scale(id, now.readPoolConfig))),
    hasStandby && order(id, "switchover", "Switch over", "Transactions in progress may finish. Then all sessions are ended, and the standby becomes the primary."),
    (hasStandby || (pool && found.nodes.length > 0)) && order(id, "restart", "Restart", "All sessions of this instance are ended at once, and its caches are emptied."),
  ];
  const follows = node => node.lagSeconds !== undefined && ["STANDBY", "REPLICA"].includes(node.state);
  const columns = [
    ["Node", node => h("b", node.id)],
    ["State", node => state(node.state)],
    ["Address", node => [h("code", node.address), node.zone && h("span.remark", ` zone ${node.zone}`)]],
    [">CPU", node => latest(0, node, cores => `${decimal(cores)} cores`)],
    [">Memory", node => latest(1, node, bytes)],
    [">Lag", node => (follows(node) ? duration(node.lagSeconds) : "")],
  ];
  const pending = operations.filter(one => !one.done && one.metadata.target === found.name);
  const purpose = `${pool ? `read pool of ${counted(pool.nodeCount, "node")}` : "primary"} · ${found.branch}`;
  const progress = pending.map(({ metadata }) => h("p.progress", `${metadata.verb}: waiting for ${metadata.waitsFor}`));
  return card([id, h("small", purpose), state(found.state)], actions, table(columns, found.nodes, "No nodes."), progress);
}

function forget({ tier, id }) {
  const text = "Do this if it was removed on purpose. It is monitored again as soon as it runs.";
  const run = () => remove(`health/${tier}/${encodeURIComponent(id)}`).then(() => `${id} is no longer monitored`);
  return action("Forget", () => ask({ title: `Stop monitoring ${id}?`, text, confirm: "Forget", danger: true, run }));
}

function tier(name, processes) {
  const columns = [
    ["Node", process => h("b", process.id)],
    ["State", process => state(process.state)],
    ["Address", process => h("code", process.address)],
    [">", process => (process.state === "MISSING" && name !== "log" ? forget(process) : process.detail)],
  ];
  return processes.length > 0 && card(TIERS[name], null, table(columns, processes));
}

const facts = pairs => h("dl", pairs.map(([name, value]) => [h("dt", name), h("dd", value)]));

function storage({ log, page_server: pages, activity }) {
  const columnar = [["Table", one => one.table], [">Columns", one => one.columns], [">Rows", one => one.rows.toLocaleString("en")], [">Memory", one => bytes(one.bytes)]];
  return h("div.grid",
    log && card("Log", null, facts([["Epoch", log.epoch], ["Durable up to", log.durable_lsn], ["First LSN", log.first_lsn], ["Kept", bytes(log.kept_bytes)]])),
    pages && card("Pages", null, facts([
      ["Behind the log", bytes(pages.ingest_lag_bytes)], ["Not in the object store yet", bytes(pages.flush_lag_bytes)],
      ["Readable from", pages.horizon_lsn], ["Layers", pages.layers],
    ])),
    activity?.columnar?.length > 0 && card("Columnar copies in memory", null, table(columnar, activity.columnar)));
}

export function nodes() {
  const [trouble, instances, others, positions] = [h("div"), h("div.stack.nodes"), h("div.stack.nodes"), h("div")];
  const charts = chartGrid(["cpu", "memory"]);
  let [use, useReadAt] = [new Map(), -Infinity];
  const processes = async () => {
    const health = await call("health");
    const isListed = process => process.tier !== "compute" || !process.detail || process.state === "MISSING";
    refill(trouble, problems(health));
    refill(others, Object.keys(TIERS).map(name => tier(name, health.processes.filter(process => process.tier === name && isListed(process)))));
  };
  const computes = async () => {
    const [found, { operations }] = await Promise.all([call("instances"), call("/v1/operations")]);
    const show = () => refill(instances, found.instances.map(one => instance(one, operations, use)));
    // The history waits for computes that do not answer, and their state must not.
    show();
    if (performance.now() - useReadAt > HISTORY_STEP_MS) {
      useReadAt = performance.now();
      use = await recentUse(found.instances);
      show();
    }
    await charts.refresh();
  };
  const refresh = () => Promise.all([processes(), computes(), call("/v1/status").then(status => refill(positions, storage(status)))]);
  const usage = h("div.heading", h("h2", `Computes of ${context.branch}`), rangeChoice());
  return { content: [trouble, instances, usage, charts.element, others, positions], seconds: 2, refresh };
}

/** The page of an admin port that has no console. `error` is the reason, if it should have one. */
export function processStatus(error) {
  const content = h("div.stack");
  const refresh = async () => {
    const status = await call("/v1/status");
    const { compute } = status;
    const reasons = [...new Set([...(error ? [error.message] : []), ...status.reasons])].map(message => ({ message }));
    const own = [["Version", status.version], ["State", status.healthy ? badge("good.dot", "healthy") : badge("bad.dot", "not healthy")]];
    if (compute) own.push(["Role", word(compute.role)], ["Applied", compute.applied_lsn], ["Durable", compute.durable_lsn]);
    const remark = error ? "Reload this page when the cluster answers again." : "The console of the whole cluster is at the address of alluvium control.";
    refill(content, problems({ state: status.healthy ? "WARNING" : "ERROR", problems: reasons }), card(null, null, facts(own)), storage(status), h("p.remark", remark));
  };
  return { actions: h("a", { href: "/metrics" }, "Metrics"), content, seconds: 2, refresh };
}
