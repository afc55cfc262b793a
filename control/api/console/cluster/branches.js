// Branches with their windows of restore, and restore points.

import { call, context, link, post, remove } from "../api.js";
import { showConnection } from "../connect.js";
import { bytes, dateTime, duration, shortName, word } from "../format.js";
import { changeLimits, limitSummary } from "./limits.js";
import { preview } from "./preview.js";
import { action, ask, badge, card, field, fill, h, refill, select, table } from "../widgets.js";

const LIFETIMES = [["", "Never"], ["3600s", "After an hour"], ["86400s", "After a day"], ["604800s", "After a week"]];
const path = name => `branches/${encodeURIComponent(name)}`;
const readyNames = known => known.branches.filter(branch => branch.state === "READY").map(shortName);
const reached = ({ lsn, commitTime }) => (commitTime ? `${lsn}, committed at ${dateTime(commitTime)}` : lsn);
const nameInput = () => h("input", { name: "name", required: true, autocomplete: "off", spellcheck: false });

/** The branches in the order of their tree, each with its depth. */
function inTreeOrder(all) {
  const names = new Set(all.map(shortName));
  const below = (branch, depth) => [{ ...branch, depth }, ...all.filter(other => other.parent === shortName(branch)).flatMap(child => below(child, depth + 1))];
  return all.filter(branch => !names.has(branch.parent)).flatMap(root => below(root, 0));
}

/**
 * Fields that choose a point in a branch's history. `value` gives that part of a request. A restore may also take any other state:
 * after an earlier restore, the restore points and the former state belong to the saved branch.
 */
function pointChoice(known, branchName, { isRestore, chosen }) {
  const element = h("div.stack");
  const time = h("input", { name: "time", type: "datetime-local", step: 1, required: true });
  const kind = h("select", { name: "point", onchange: () => showTime() });
  const tables = isRestore && preview(path(branchName()), () => new Date(time.value).toISOString());
  if (tables) time.oninput = tables.clear;
  const showTime = () => {
    const earliest = known.branches.find(branch => shortName(branch) === branchName())?.earliestRestoreTime;
    const help = `In your time zone.${earliest ? ` The window of restore begins at ${dateTime(earliest)}.` : ""}`;
    fill(element, field("Data as of", kind), kind.value === "time" && [field("Time", time, help), tables && tables.element]);
  };
  const update = () => {
    const points = known.restorePoints.filter(point => isRestore || point.branch === branchName())
      .map(point => [`point ${shortName(point)}`, `Restore point ${shortName(point)}${point.branch === branchName() ? "" : ` of ${point.branch}`}`]);
    const others = readyNames(known).filter(name => name !== branchName()).map(name => [`branch ${name}`, `Present state of ${name}`]);
    const options = isRestore ? [["time", "A time"], ...points, ...others] : [["now", "Now"], ["time", "A time"], ...points];
    fill(kind, options.map(([value, text]) => h("option", { value, selected: value === `point ${chosen}` }, text)));
    showTime();
  };
  time.value = dateTime(Date.now()).replace(" ", "T");
  update();
  const value = () => {
    const [, prefix, name] = kind.value.match(/^(\w+) ?(.*)/s);
    if (prefix === "time") return { time: new Date(time.value).toISOString() };
    return { now: {}, point: { restorePoint: name }, branch: { source: name } }[prefix];
  };
  return { element, update, value };
}

function create(known, from, chosen) {
  const name = nameInput();
  const parent = select("Parent", readyNames(known), from, () => point.update());
  const point = pointChoice(known, () => parent.value, { chosen });
  const lifetime = select("Delete automatically", LIFETIMES, "");
  const role = h("input", { name: "allowed", autocomplete: "off" });
  const run = async () => {
    const allowed = role.value ? { roles: [role.value] } : undefined;
    await post(`branches?branchId=${encodeURIComponent(name.value)}`, { parent: parent.value, ...point.value(), ttl: lifetime.value || undefined, allowed });
    showConnection(name.value);
  };
  const fields = [field("Name", name), field("Parent", parent), point.element, field("Role that may log in besides superusers", role), field("Delete automatically", lifetime)];
  ask({ title: "New branch", text: "A branch is a writable copy of its parent. Nothing is copied, so it is ready at once.", fields, confirm: "Create branch", run });
}

function restore(known, name, chosen) {
  const point = pointChoice(known, () => name, { isRestore: true, chosen });
  const run = async () => {
    const { branch, saved } = await post(`${path(name)}:restore`, point.value());
    return `Restored to ${reached(branch)}. The former state is the branch ${shortName(saved)}`;
  };
  const text = `All sessions of ${name} are ended, and its data goes back to that point. Its address stays. Its present state is kept as another branch.`;
  ask({ title: `Restore ${name}?`, text, fields: [point.element], confirm: "Restore", danger: true, typeToConfirm: name, run });
}

function createPoint(known) {
  const name = nameInput();
  const branch = select("Branch", readyNames(known), context.branch);
  const lifetime = select("Delete automatically", LIFETIMES, "");
  const run = () => post(`restorePoints?restorePointId=${encodeURIComponent(name.value)}`, { branch: branch.value, ttl: lifetime.value || undefined }).then(() => "Restore point created");
  const fields = [field("Name", name), field("Branch", branch), field("Delete automatically", lifetime)];
  ask({ title: "New restore point", text: "It names the present state, and keeps it beyond the restore window.", fields, confirm: "Create restore point", run });
}

function deletion(title, text, resource, typeToConfirm) {
  return action("Delete", () => ask({ title, text, confirm: "Delete", danger: true, typeToConfirm, run: () => remove(resource).then(() => "Deleted") }));
}

function restoreWindow({ earliestRestoreTime: earliest, retention }) {
  if (!earliest) return "";
  const own = retention && h("small", `kept for ${duration(parseInt(retention.time))} and ${bytes(retention.bytes)} of log`);
  const seconds = (Date.now() - new Date(earliest)) / 1000;
  return [h("div", seconds < 120 ? "since" : `${duration(seconds)}, since`, " ", h("time", dateTime(earliest))), own];
}

/** The deleted branches and restore points that can be undeleted, each with the path of its resource. */
async function deletedOnes() {
  const of = async collection => (await call(`deleted/${collection}`)).deleted.map(one => ({ ...one, path: `deleted/${collection}/${encodeURIComponent(one.id)}` }));
  return (await Promise.all(["branches", "restorePoints"].map(of))).flat();
}

const DELETED_COLUMNS = [
  ["Name", one => [h("b.name", one.formerName), h("small", one.kind)]],
  ["Deleted", one => h("time", dateTime(one.deleteTime))],
  ["Purged", one => h("time", dateTime(one.purgeTime))],
  [">", one => action("Bring back", () => ask({ title: `Bring back ${one.kind} ${one.formerName}?`, text: "It gets its former name, and no expiry time.", confirm: "Bring back", run: () => post(`${one.path}:undelete`).then(() => "Brought back") }))],
];

export function branches() {
  const known = { branches: [], restorePoints: [] };
  const [list, points, trash] = [h("div"), h("div"), h("div")];
  const columns = [
    ["Branch", branch => [h("div.tree", { style: { paddingLeft: `${Math.min(8, Math.max(0, branch.depth - 1)) * 18}px` } },
      branch.depth > 0 && h("i"), h("a", { href: link("overview", { branch: shortName(branch) }) }, shortName(branch)),
      shortName(branch) === "main" && badge("plain", "default"), branch.protected && badge("plain", "protected"), branch.masked && badge("plain", "masked"),
      branch.state !== "READY" && badge("warn", word(branch.state))), limitSummary(branch)]],
    ["Created", branch => [h("div", h("time", dateTime(branch.createTime))), branch.lsn && h("small", `from ${reached(branch)}`)]],
    ["Restore window", restoreWindow],
    ["Expires", branch => h("time", dateTime(branch.expireTime) || "never")],
    [">", branch => {
      const name = shortName(branch);
      return branch.state === "READY" && h("div.actions",
        h("button", { onclick: () => showConnection(name) }, "Connect"),
        name !== "main" && action("Limits", () => changeLimits(branch)),
        !branch.protected && action("Restore", () => restore(known, name)),
        name !== "main" && !branch.protected && deletion(`Delete branch ${name}?`, "Its sessions are ended. It can be undeleted until it is purged.", path(name), name));
    }],
  ];
  const pointColumns = [
    ["Name", point => h("b.name", shortName(point))],
    ["Branch", point => h("span.name", point.branch)],
    ["Data as of", point => h("time", dateTime(point.time))],
    ["Expires", point => h("time", dateTime(point.expireTime) || "never")],
    [">", point => h("div.actions",
      action("Branch", () => create(known, point.branch, shortName(point))),
      action(`Restore ${point.branch}`, () => restore(known, point.branch, shortName(point))),
      deletion(`Delete restore point ${shortName(point)}?`, "It can be undeleted until it is purged.", `restorePoints/${encodeURIComponent(shortName(point))}`))],
  ];
  const refresh = async () => {
    Object.assign(known, ...(await Promise.all([call("branches"), call("restorePoints")])));
    refill(list, table(columns, inTreeOrder(known.branches)));
    refill(points, table(pointColumns, known.restorePoints, "No restore points. Make one before a risky change."));
    const deleted = await deletedOnes();
    refill(trash, deleted.length > 0 && card("Deleted", null, table(DELETED_COLUMNS, deleted)));
  };
  const content = [card(null, null, list), card("Restore points", action("New restore point", () => createPoint(known)), points), trash];
  return { actions: action("New branch", () => create(known, context.branch), "button.primary"), content, seconds: 5, refresh };
}
