// The tables and row counts of a time, shown before a restore. Rows are counted by SQL under `alluvium.as_of`, as a role that logs
// in with its own password: an API token reads none.

import { call } from "../api.js";
import { loginFields, query } from "../editor/login.js";
import { count, dateTime } from "../format.js";
import { action, empty, fill, h, table } from "../widgets.js";

const MAX_TABLES = 200;
/** Counting stops here, so that a preview of a large table takes seconds. */
const MAX_ROWS = 1000000;
const TABLES = `SELECT format('%I.%I', n.nspname, c.relname), has_table_privilege(c.oid, 'SELECT') AND has_schema_privilege(n.oid, 'USAGE')
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence <> 't' AND n.nspname NOT IN ('pg_catalog', 'information_schema')
  ORDER BY 1 LIMIT ${MAX_TABLES + 1}`;

/** The first tables of a branch by name, each with its number of rows, or null if the role may not read it. Without `time`: now. */
async function rowCounts(path, time) {
  const asOf = time ? `SET alluvium.as_of = '${time}'; ` : "";
  const rowsOf = async sql => (await query(`${path}/sql`, asOf + sql)).at(-1);
  const tables = await rowsOf(TABLES);
  const counts = new Map(tables.map(([name]) => [name, null]));
  const counting = tables.flatMap(([name, mayRead], at) => (mayRead === "t" ? `SELECT ${at}, count(*) FROM (SELECT 1 FROM ${name} LIMIT ${MAX_ROWS + 1}) AS t` : []));
  for (const [at, rows] of counting.length ? await rowsOf(counting.join(" UNION ALL ")) : []) counts.set(tables[at][0], Number(rows));
  return counts;
}

function shown(counts, name) {
  const rows = counts.get(name);
  if (rows === undefined) return h("span.remark", counts.size > MAX_TABLES ? "not counted" : "no table");
  if (rows === null) return h("span.remark", "no privilege");
  return rows > MAX_ROWS ? `over ${count(MAX_ROWS)}` : count(rows);
}

/** A part of a dialog that compares the time that `chosenTime` gives with now. `clear` removes a result that no longer applies. */
export function preview(path, chosenTime) {
  const output = h("div.stack.preview");
  let runs = 0;
  const clear = () => {
    runs += 1;
    fill(output);
  };
  const run = async () => {
    const own = (runs += 1);
    const parts = [];
    const show = (...more) => own === runs && fill(output, parts, more);
    show(empty("Counting…"));
    try {
      const time = chosenTime();
      const { lsn, commitTime } = await call(`${path}/commits/${time}`);
      parts.push(h("p", `The last commit by then is ${lsn}, at ${dateTime(commitTime)}.`));
      const [then, now] = [await rowCounts(path, time), await rowCounts(path)];
      const names = [...new Set([...then.keys(), ...now.keys()])].sort();
      const columns = [["Table", name => name], [">Rows then", name => shown(then, name)], [">Rows now", name => shown(now, name)]];
      const isCut = Math.max(then.size, now.size) > MAX_TABLES;
      show(table(columns, names, "No tables."), isCut && h("small", "Only the first tables by name are shown."));
    } catch (error) {
      show(h("p.notice.bad", { role: "alert" }, error.message));
    }
  };
  // Enter in these fields must not confirm the restore.
  const account = loginFields({ onEnter: run });
  return { element: h("div.stack", account, h("div.actions", action("Show tables", run)), output), clear };
}
