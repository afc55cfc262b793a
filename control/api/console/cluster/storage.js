// Space in the object store, by branch and by shard.

import { call, context } from "../api.js";
import { bytes, count, word } from "../format.js";
import { badge, bar, card, h, refill, table, tile } from "../widgets.js";

const TONES = { SERVING: "good", MOVING: "warn", UNSERVED: "bad" };
const total = one => one.presentBytes + one.historyBytes;

const SHARD_COLUMNS = [
  ["Shard", shard => h("b", String(shard.shard))],
  ["State", shard => [badge(`${TONES[shard.state]}.dot`, word(shard.state)), " ", h("span.remark", shard.detail)]],
  ["Page server", shard => shard.owner],
  [">Present", shard => bytes(shard.presentBytes)],
  [">History", shard => bytes(shard.historyBytes)],
  [">Layers", shard => count(shard.layers)],
  [">Garbage", shard => count(shard.garbageObjects)],
  [">Readable from", shard => shard.horizonLsn],
  [">In layers up to", shard => shard.durableLsn],
];

export function storage() {
  const [tiles, lists] = [h("div.tiles"), h("div.stack")];
  const refresh = async () => {
    const { branches } = await call("storage");
    const chosen = branches.find(one => one.branch === context.branch) ?? branches[0];
    if (!chosen) return;
    const largest = Math.max(1, ...branches.map(total));
    const columns = [
      ["Branch", one => [h("b", one.branch), !one.complete && [" ", badge("bad", "incomplete")]]],
      [">Present", one => bytes(one.presentBytes)],
      [">History", one => bytes(one.historyBytes)],
      [">Own", one => bytes(one.ownBytes)],
      ["", one => bar([{ share: one.presentBytes / largest, title: "present" }, { share: one.historyBytes / largest, color: "#4c8dee", title: "history" }])],
    ];
    refill(tiles,
      tile("Present data", bytes(chosen.presentBytes), `the newest state of ${chosen.branch}`),
      tile("History", bytes(chosen.historyBytes), "older states within the restore window"),
      tile("Own", bytes(chosen.ownBytes), "written by this branch"),
      tile("Inherited", bytes(total(chosen) - chosen.ownBytes), "shared with its ancestors"));
    refill(lists,
      card(["Branches", h("small", "compressed; without the archive and backups")], null, table(columns, branches)),
      card(`Shards of ${chosen.branch}`, null, table(SHARD_COLUMNS, chosen.shards)));
  };
  return { content: [tiles, lists], seconds: 10, refresh };
}
