// The archive of the log, and backups in a second store.

import { call, post, remove } from "../api.js";
import { bytes, count, dateTime, duration, word } from "../format.js";
import { action, ask, badge, bar, card, empty, h, refill, table, tile, toast } from "../widgets.js";

const TONES = { CURRENT: "good", SUCCEEDED: "good", RUNNING: "warn", OFF: "warn", LATE: "bad", FAILED: "bad" };
const state = name => badge(`${TONES[name]}.dot`, word(name));

function begin(path, done) {
  return () => post(path).then(() => toast(done), error => toast(error.message)).then(() => dispatchEvent(new Event("refresh")));
}

function archiveTiles(archive, found) {
  const [newest, isOff] = [found.backups[0], archive.state === "OFF"];
  return [
    tile("Archive", state(archive.state), archive.problem ?? (isOff ? "a restore needs the log's disks" : "the bucket alone can restore the cluster")),
    tile("Archive lag", isOff ? "–" : duration(archive.lagSeconds), !isOff && `${duration(archive.maxLagSeconds)} at most`),
    tile("Archived up to", dateTime(archive.recoveryTime).slice(11) || "–", dateTime(archive.recoveryTime).slice(0, 10)),
    tile("Last backup", dateTime(newest?.recoveryTime).slice(11) || "–", dateTime(newest?.recoveryTime).slice(0, 10)),
  ];
}

function progress({ error, state, doneBytes, totalBytes }) {
  if (error) return error;
  if (!totalBytes) return state === "RUNNING" ? "preparing" : "no new layers";
  return [`${bytes(doneBytes)} of ${bytes(totalBytes)}`, state === "RUNNING" && bar([{ share: doneBytes / totalBytes }])];
}

const JOB_COLUMNS = [
  ["Job", job => `${word(job.kind)} ${job.backupId ?? ""}`],
  ["State", job => state(job.state)],
  ["Started", job => h("time", dateTime(job.startTime))],
  ["Progress", progress],
];

const BACKUP_COLUMNS = [
  ["Backup", backup => h("b", backup.id)],
  ["Data as of", backup => h("time", dateTime(backup.recoveryTime))],
  ["Type", backup => word(backup.type)],
  ["Branches", ({ branches }) => h("span", { title: branches.join(", ") }, branches.length > 2 ? `${branches.length} branches` : branches.join(", "))],
  [">Objects", backup => count(backup.objects)],
  [">Size", backup => bytes(backup.sizeBytes)],
  [">Copied", backup => bytes(backup.copiedBytes)],
  [">", ({ id }) => h("div.actions",
    action("Verify", begin(`backups/${id}:verify`, "Verification started")),
    action("Delete", () => ask({ title: `Delete backup ${id}?`, text: "For seven days, `alluvium ctl backup undelete` can bring it back.", confirm: "Delete", danger: true, run: () => remove(`backups/${id}`).then(() => "Deleted") })))],
];

export function backups() {
  const [tiles, lists] = [h("div.tiles"), h("div.stack")];
  const start = action("Back up now", begin("backups", "Backup started"), "button.primary");
  start.hidden = true;
  const refresh = async () => {
    const [archive, found] = await Promise.all([call("archive"), call("backups")]);
    refill(tiles, archiveTiles(archive, found));
    start.hidden = !found.store;
    if (!found.store) return refill(lists, card("Backups", null, empty("No backup store is configured. Start alluvium control or alluvium dev with --backup-to URL.")));
    const policy = `${found.store} · ${found.continuous ? "continuous" : "on demand"} · kept for ${duration(found.retentionSeconds)}`;
    refill(lists,
      found.jobs.length > 0 && card("Last jobs", null, table(JOB_COLUMNS, found.jobs)),
      card(["Backups", h("small", policy)], null, table(BACKUP_COLUMNS, found.backups, "No backups yet.")));
  };
  return { actions: start, content: [tiles, lists], seconds: 3, refresh };
}
