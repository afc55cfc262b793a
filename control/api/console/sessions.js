// Sessions and locks, with cancel and terminate.

import { call, ofBranch, post } from "./api.js";
import { count, duration } from "./format.js";
import { action, ask, badge, card, h, refill, select, table, tile } from "./widgets.js";

const isWaiting = session => session.blockedBy.length > 0;
const holdsTransaction = session => session.state.startsWith("idle in");

function interrupt(session, verb, label, text) {
  const { node, pid, startTime } = session;
  const run = () => post(ofBranch(`sessions:${verb}`), { node, pid, startTime }).then(() => `Session ${pid} was told to ${verb}`);
  const title = `${label} ${verb === "cancel" ? "the statement of " : ""}session ${pid}?`;
  const confirm = verb === "cancel" ? "Cancel statement" : "Terminate session";
  return action(label, () => ask({ title, text, fields: [h("pre.statement", session.statement)], confirm, danger: true, run }));
}

function progress({ method, phase, rowsDone, rowsTotal, phaseSecondsLeft }) {
  const rows = rowsDone !== undefined && rowsTotal !== undefined && `${count(rowsDone)} of ${count(rowsTotal)} rows`;
  const left = phaseSecondsLeft !== undefined && `about ${duration(phaseSecondsLeft)} left in this phase`;
  return h("small", [`${method}: ${phase}`, rows, left].filter(Boolean).join(", "));
}

function state(session, all) {
  const blocked = all.filter(other => other.node === session.node && other.blockedBy.includes(session.pid));
  const own = isWaiting(session) ? badge("bad.dot", `waits for ${session.blockedBy.join(", ")}`)
    : session.wait ? badge("good.dot", session.wait === "CPU" ? "running" : `waits: ${session.wait}`)
    : badge(holdsTransaction(session) ? "warn.dot" : "plain.dot", session.state);
  const change = session.schemaChange && progress(session.schemaChange);
  return [own, change, blocked.length > 0 && h("small", `blocks ${blocked.map(other => other.pid).join(", ")}`)];
}

const gatewayColumns = [
  ["Gateway", one => h("code", one.gateway)],
  [">Attached", one => count(one.attached)],
  [">Parked", one => count(one.parked)],
  [">Waiting", one => count(one.waiting)],
  ["Pinned", one => Object.entries(one.pinned).map(([reason, sessions]) => badge("warn", `${reason}: ${count(sessions)}`))],
];

export function sessions() {
  let found = { sessions: [], locks: [], gateways: [], unreachable: [] };
  const [trouble, tiles, list, gateways, locks] = [h("div"), h("div.tiles"), h("div"), h("div"), h("div")];
  const show = () => {
    const all = found.sessions;
    const columns = [
      ["Session", session => h("div", { title: session.startTime }, h("b", session.pid), h("small", session.node))],
      ["Role", session => [session.user, h("small", session.database)]],
      ["Client", session => [h("code", session.client), h("small", session.application)]],
      ["State", session => state(session, all)],
      [">Statement time", session => session.wait && duration(session.statementSeconds)],
      [">Transaction", session => session.transactionSeconds !== undefined && duration(session.transactionSeconds)],
      ["Statement", session => h("code.statement", { title: session.statement }, session.statement)],
      [">", session => h("div.actions",
        session.wait && interrupt(session, "cancel", "Cancel", "The statement fails, and the session stays."),
        interrupt(session, "terminate", "Terminate", "Its connection is closed, and its transaction is rolled back."))],
    ];
    const lockColumns = [
      ["Session", lock => [h("b", lock.pid), " ", h("span.remark", lock.node)]],
      ["Object", lock => h("code", lock.object)],
      ["Kind", lock => (lock.kind === "tuple" ? "row" : lock.kind)],
      ["Mode", lock => lock.mode],
      ["State", lock => (lock.granted ? badge("plain", "held") : badge("bad", "awaited"))],
    ];
    // The order does not depend on the state, so that a row stays under the pointer.
    const isShown = session => filter.value === "all" || session.state !== "idle";
    refill(trouble, found.unreachable.length > 0 && h("ul.notice.warn", found.unreachable.map(node => h("li", `compute ${node} does not answer`))));
    refill(tiles, [["Connected", () => true], ["Active", session => session.wait], ["Idle in transaction", holdsTransaction], ["Waiting for a lock", isWaiting]]
      .map(([label, counts]) => tile(label, count(all.filter(counts).length))));
    refill(list, table(columns, all.filter(isShown), "No sessions."));
    refill(gateways, found.gateways.length > 0 && card("Sessions of all branches at the gateways", null, table(gatewayColumns, found.gateways)));
    refill(locks, table(lockColumns, found.locks.slice(0, 200), "No locks."));
  };
  const filter = select("Sessions", [["all", "All sessions"], ["busy", "Without idle sessions"]], "all", show);
  const refresh = async () => {
    found = await call(ofBranch("sessions"));
    show();
  };
  return { actions: filter, content: [trouble, tiles, card(null, null, list), gateways, card("Locks", null, locks)], seconds: 2, refresh };
}
