// One table: its columns and indexes. Definitions may hold literals, so they are read by SQL, as a role.

import { call, context, link, ofBranch } from "../api.js";
import { CATALOG_ONLY, login, loginFields, query } from "../editor/login.js";
import { bytes, count, counted, dateTime } from "../format.js";
import { action, badge, card, empty, fill, h, refill, table, tile } from "../widgets.js";

const quoted = name => `"${name.replaceAll('"', '""')}"`;
/** One row, since the number of rows of an answer is limited. */
const definitionsOf = oid => `${CATALOG_ONLY} SELECT json_agg(json_build_array(kind, name, definition) ORDER BY place, name) FROM (
  SELECT 1 AS place, CASE WHEN attidentity <> '' THEN 'identity' WHEN attgenerated <> '' THEN 'generated' ELSE 'default' END AS kind, attname AS name,
    CASE attidentity WHEN 'a' THEN 'ALWAYS' WHEN 'd' THEN 'BY DEFAULT' ELSE pg_get_expr(adbin, adrelid) END AS definition
  FROM pg_attribute LEFT JOIN pg_attrdef ON adrelid = attrelid AND adnum = attnum WHERE attrelid = ${oid} AND (atthasdef OR attidentity <> '')
  UNION ALL SELECT 2, 'constraint', conname, pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = ${oid} AND contype <> 't' AND (contype <> 'n' OR NOT convalidated OR connoinherit)
  UNION ALL SELECT 3, 'index', relname, pg_get_indexdef(indexrelid) FROM pg_index JOIN pg_class ON oid = indexrelid WHERE indrelid = ${oid}
  UNION ALL SELECT 4, 'trigger', tgname, pg_get_triggerdef(oid) FROM pg_trigger WHERE tgrelid = ${oid} AND NOT tgisinternal
  UNION ALL SELECT 5, 'policy', polname, concat_ws(' ', 'USING (' || pg_get_expr(polqual, polrelid) || ')', 'WITH CHECK (' || pg_get_expr(polwithcheck, polrelid) || ')')
  FROM pg_policy WHERE polrelid = ${oid}) parts`;

const COLUMNS = [
  ["Column", one => h("b.name", one.name)],
  ["Type", one => h("code.name", one.dataType)],
  ["", one => one.notNull && badge("plain", "not null")],
];
const INDEXES = [
  ["Index", one => [h("b.name", one.name), h("small", h("code.name", one.keys))]],
  [">Size", one => (one.keys?.startsWith("PRIMARY KEY") ? h("span.remark", "the data") : bytes(one.bytes))],
  [">Scans", one => (one.scans || one.isConstraint ? count(one.scans) : badge("warn", "unused"))],
];
const DEFINITIONS = [["Kind", ([kind]) => kind], ["Name", ([, name]) => h("b.name", name)], ["Definition", ([, , text]) => h("code.name", text)]];

export function tablePage(parameters) {
  const [database, schema, name] = [parameters.get("database") ?? "postgres", parameters.get("schema") ?? "public", parameters.get("table") ?? ""];
  let oid = null;
  const [tiles, columns, indexes, definitions] = [h("div.tiles"), h("div"), h("div"), h("div")];
  const showDefinitions = async () => {
    if (!oid || !context.cluster.canOperate) return;
    try {
      const results = await query(ofBranch("sql"), definitionsOf(Number(oid)), database);
      if (!results[1].length) throw new Error("The definitions are too large to be shown.");
      fill(definitions, table(DEFINITIONS, JSON.parse(results[1][0][0] ?? "[]"), "No defaults, constraints, indexes, triggers or policies."));
    } catch (error) {
      fill(definitions, h("div.body", h("p.notice.bad", { role: "alert" }, error.message)));
    }
  };
  const refresh = async () => {
    const found = await call(ofBranch("tables", { database, schema, table: name }));
    const [one] = found.tables;
    if (!one) return [columns, indexes].forEach(part => fill(part, empty("No table of this name holds rows. A partitioned table is shown by its partitions.")));
    const isFirst = oid === null;
    oid = one.oid;
    refill(tiles,
      tile("Rows", count(one.rows), "estimated"), tile("Data", bytes(one.tableBytes), `owned by ${one.owner}`),
      tile("Indexes", bytes(one.indexBytes), "beside the primary key"),
      tile("Sequential scans", count(one.sequentialScans), `${counted(one.scannedRows, "row")} since ${dateTime(found.countedSince)}`));
    refill(columns, table(COLUMNS, one.columns ?? [], "No columns."));
    refill(indexes, table(INDEXES, one.indexes, "No indexes."));
    if (isFirst && login.password) await showDefinitions();
  };
  const form = h("div.login", loginFields({ onEnter: showDefinitions, hasDatabase: false }), action("Show definitions", showDefinitions));
  return {
    title: [h("a.crumb", { href: link("tables", { database }) }, "Tables"), h("span.name", `${schema}.${name}`)],
    actions: h("a", { href: link("editor", { database, table: `${quoted(schema)}.${quoted(name)}` }) }, "Query in the SQL editor"),
    content: [tiles, h("div.grid.top-aligned", card("Columns", null, columns), card("Indexes", null, indexes)),
      card(["Definitions", h("small", "defaults, constraints, indexes, triggers and policies")], null, form, definitions)],
    seconds: 30,
    refresh,
  };
}
