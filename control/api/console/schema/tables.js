// Tables with their sizes, and their scans on all computes.

import { call, link, ofBranch } from "../api.js";
import { bytes, count, counted, dateTime } from "../format.js";
import { bar, card, fill, h, refill, select, table } from "../widgets.js";

/** Rows of the list. The filter finds the other tables. */
const MAX_SHOWN = 200;
/** The filter is sent when no key has been pressed for this time. */
const TYPING_MS = 200;
const unused = table => table.indexes.filter(index => !index.scans && !index.isConstraint);
const scansByIndex = table => table.indexes.map(index => `${index.name}: ${count(index.scans)}`).join("\n");

export function tables(parameters) {
  const database = parameters.get("database") ?? "postgres";
  let found = null;
  const [choice, summary, list] = [h("span"), h("small"), h("div")];
  const show = () => {
    if (!found) return;
    const total = one => one.tableBytes + one.indexBytes;
    const largest = Math.max(1, ...found.tables.map(total));
    const details = one => link("table", { database, schema: one.schema, table: one.name });
    const columns = [
      ["Table", one => h("a.name", { href: details(one) }, h("span.remark", `${one.schema}.`), one.name)],
      ["Owner", one => h("span.name", one.owner)],
      [">Rows", one => count(one.rows)],
      [">Data", one => bytes(one.tableBytes)],
      [">Indexes", one => (one.indexBytes ? bytes(one.indexBytes) : "–")],
      [">Total", one => h("b", bytes(total(one)))],
      [">Seq. scans", one => h("span", { title: `${counted(one.scannedRows, "row")} read` }, count(one.sequentialScans))],
      [">Index scans", one => h("span", { title: scansByIndex(one) }, count(one.indexes.reduce((sum, index) => sum + index.scans, 0)))],
      ["Unused indexes", one => unused(one).map(index => `${index.name} (${bytes(index.bytes)})`).join(", ") || "–"],
      ["", one => bar([{ share: one.tableBytes / largest, title: "data" }, { share: one.indexBytes / largest, color: "#4c8dee", title: "indexes" }])],
    ];
    const shown = found.tables.slice(0, MAX_SHOWN);
    const scans = found.countedComputes ? ` · scans of ${counted(found.countedComputes, "compute")} since ${dateTime(found.countedSince)}` : "";
    const missing = found.unreachable.length ? ` · no answer from ${found.unreachable.join(", ")}, so scans may be missing` : "";
    fill(summary, `${counted(found.tableCount, "table")} · ${bytes(found.totalBytes)} · estimates; the primary key is part of the data${scans}${missing}`);
    const more = found.tableCount > shown.length && h("p.more", `The ${MAX_SHOWN} largest of ${count(found.tableCount)}. The filter finds the others.`);
    refill(list, table(columns, shown, "No tables."), more);
  };
  let typing = null;
  const oninput = () => {
    clearTimeout(typing);
    typing = setTimeout(() => dispatchEvent(new Event("refresh")), TYPING_MS);
  };
  const search = h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter", oninput });
  const refresh = async () => {
    found = await call(ofBranch("tables", { database, search: search.value }));
    refill(choice, select("Database", found.databases, database, database => (location.hash = link("tables", { database }))));
    show();
  };
  return { actions: [search, choice], content: card([database, summary], null, list), seconds: 30, refresh };
}
