// The archive of the log, backups in a second store, the second region, and the encryption keys.

import { call, post, remove } from "../api.js";
import { bytes, count, dateTime, duration, word } from "../format.js";
import { action, ask, badge, bar, card, empty, h, refill, table, tile, toast } from "../widgets.js";

const TONES = { CURRENT: "good", SUCCEEDED: "good", RUNNING: "warn", OFF: "warn", LATE: "bad", FAILED: "bad",
  FOLLOWING: "good", STARTING: "warn", PROMOTED: "warn", STALLED: "bad", UNREACHABLE: "bad" };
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
    found.store && verificationTile(found.lastVerification),
  ];
}

function verificationTile(last) {
  if (!last) return tile("Last verification", "–", "no backup has been verified yet");
  return tile("Last verification", state(last.state), last.error ?? `backup ${last.backupId}, ${dateTime(last.endTime)}`);
}

const STANDBY_COLUMNS = [
  ["Standby", standby => h("b", standby.address)],
  ["State", standby => [state(standby.state), standby.problem && h("small", standby.problem)]],
  ["Backup", standby => standby.backupId],
  [">Lag", standby => (standby.lagSeconds == null ? "unknown" : duration(standby.lagSeconds))],
  [">To replay", standby => bytes(standby.replayBytes)],
];

const KEY_COLUMNS = [
  ["Process", host => [h("b", host.process), host.problem && h("small", host.problem)]],
  ["State", host => (host.problem ? badge("bad.dot", "Lacks a key") : badge("good.dot", "Has its keys"))],
  ["Master keys", host => host.masterKeys.map(key => h("div", h("code", key)))],
  ["Key rings", host => host.keyRings.map(ring => h("div", h("code", ring.masterKey), " ", ring.place))],
];

const DELETED_COLUMNS = [
  ["Backup", ({ backup }) => h("b", backup.id)],
  ["Data as of", ({ backup }) => h("time", dateTime(backup.recoveryTime))],
  ["Reason", deleted => word(deleted.reason)],
  ["Purged", deleted => h("time", dateTime(deleted.purgeTime) || "seven days after the next backup")],
  [">", ({ backup }) => action("Bring back", begin(`backups/${backup.id}:undelete`, "Brought back, and held"))],
];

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
  ["Backup", backup => [h("b", backup.id), backup.held && badge("plain", "held")]],
  ["Data as of", backup => h("time", dateTime(backup.recoveryTime))],
  ["Type", backup => word(backup.type)],
  ["Branches", ({ branches }) => h("span", { title: branches.join(", ") }, branches.length > 2 ? `${branches.length} branches` : branches.join(", "))],
  [">Objects", backup => count(backup.objects)],
  [">Size", backup => bytes(backup.sizeBytes)],
  [">Copied", backup => bytes(backup.copiedBytes)],
  [">", ({ id, held }) => h("div.actions",
    action("Verify", begin(`backups/${id}:verify`, "Verification started")),
    held ? action("Release", begin(`backups/${id}:release`, "Released")) : action("Hold", begin(`backups/${id}:hold`, "Held")),
    !held && action("Delete", () => ask({ title: `Delete backup ${id}?`, text: "It can be undeleted for seven days.", confirm: "Delete", danger: true, run: () => remove(`backups/${id}`).then(() => "Deleted") })))],
];

export function backups() {
  const [tiles, lists, keys] = [h("div.tiles"), h("div.stack"), h("div")];
  const start = action("Back up now", begin("backups", "Backup started"), "button.primary");
  start.hidden = true;
  const refresh = async () => {
    const [archive, { hosts }] = await Promise.all([call("archive"), call("keys")]);
    // The keys come first, because a missing one is a reason why the backups cannot be read.
    refill(keys, hosts.length > 0 && card("Encryption keys", null, table(KEY_COLUMNS, hosts)));
    const found = await call("backups");
    refill(tiles, archiveTiles(archive, found));
    start.hidden = !found.store;
    if (!found.store) return refill(lists, card("Backups", null, empty("No backup store is configured. Start alluvium control or alluvium dev with --backup-to URL.")));
    const policy = `${found.store} · ${found.continuous ? "continuous" : "on demand"} · kept for ${duration(found.retentionSeconds)}`;
    refill(lists,
      found.standbys.length > 0 && card("Second region", null, table(STANDBY_COLUMNS, found.standbys)),
      found.jobs.length > 0 && card("Last jobs", null, table(JOB_COLUMNS, found.jobs)),
      card(["Backups", h("small", policy)], null, table(BACKUP_COLUMNS, found.backups, "No backups yet.")),
      found.deletedBackups.length > 0 && card("Deleted backups", null, table(DELETED_COLUMNS, found.deletedBackups)));
  };
  return { actions: start, content: [tiles, lists, keys], seconds: 3, refresh };
}
