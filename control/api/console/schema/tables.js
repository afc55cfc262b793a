// Tables with their sizes, and their scans on all computes.

import { call, link, ofBranch } from "../api.js";
import { bytes, count, counted, dateTime } from "../format.js";
import { bar, card, fill, h, refill, select, table } from "../widgets.js";

const quoted = name => `"${name.replaceAll('"', '""')}"`;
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
    const query = one => link("editor", { database, table: `${quoted(one.schema)}.${quoted(one.name)}` });
    const columns = [
      ["Table", one => h("a", { href: query(one), title: "Query in the SQL editor" }, h("span.remark", `${one.schema}.`), one.name)],
      ["Owner", one => one.owner],
      [">Rows", one => count(one.rows)],
      [">Data", one => bytes(one.tableBytes)],
      [">Indexes", one => (one.indexBytes ? bytes(one.indexBytes) : "–")],
      [">Total", one => h("b", bytes(total(one)))],
      [">Seq. scans", one => h("span", { title: `${counted(one.scannedRows, "row")} read` }, count(one.sequentialScans))],
      [">Index scans", one => h("span", { title: scansByIndex(one) }, count(one.indexes.reduce((sum, index) => sum + index.scans, 0)))],
      ["Unused indexes", one => unused(one).map(index => `${index.name} (${bytes(index.bytes)})`).join(", ") || "–"],
      ["", one => bar([{ share: one.tableBytes / largest, title: "data" }, { share: one.indexBytes / largest, color: "#4c8dee", title: "indexes" }])],
    ];
    const shown = found.tables.filter(one => `${one.schema}.${one.name}`.toLowerCase().includes(search.value.toLowerCase()));
    const scans = found.countedComputes ? ` · scans of ${counted(found.countedComputes, "compute")} since ${dateTime(found.countedSince)}` : "";
    const missing = found.unreachable.length ? ` · no answer from ${found.unreachable.join(", ")}, so scans may be missing` : "";
    fill(summary, `${counted(found.tableCount, "table")} · ${bytes(found.totalBytes)} · estimates; the primary key is part of the data${scans}${missing}`);
    refill(list, table(columns, shown, "No tables."));
  };
  const search = h("input", { type: "search", placeholder: "Filter", ariaLabel: "Filter", oninput: show });
  const refresh = async () => {
    found = await call(ofBranch("tables", { database }));
    refill(choice, select("Database", found.databases, database, database => (location.hash = link("tables", { database }))));
    show();
  };
  return { actions: [search, choice], content: card([database, summary], null, list), seconds: 30, refresh };
}
