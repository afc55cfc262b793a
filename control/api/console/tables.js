// Tables with their sizes.

import { call, link, ofBranch } from "./api.js";
import { bytes, count, counted } from "./format.js";
import { bar, card, fill, h, refill, select, table } from "./widgets.js";

const quoted = name => `"${name.replaceAll('"', '""')}"`;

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
      ["", one => bar([{ share: one.tableBytes / largest, title: "data" }, { share: one.indexBytes / largest, color: "#4c8dee", title: "indexes" }])],
    ];
    const shown = found.tables.filter(one => `${one.schema}.${one.name}`.toLowerCase().includes(search.value.toLowerCase()));
    fill(summary, `${counted(found.tableCount, "table")} · ${bytes(found.totalBytes)} · estimates; the primary key is part of the data`);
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
