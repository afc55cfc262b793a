// The keywords and names that fit at a place in a statement. Names are read by SQL, as the editor's role.

import { ofBranch } from "../api.js";
import { CATALOG_ONLY, login, query } from "./login.js";
import { KEYWORDS, MAX_LENGTH, isKeyword, tokens } from "./syntax.js";

const MAX_SUGGESTIONS = 50;
/** Relations and functions that are read, each. They fit into one answer. */
const MAX_NAMES = 10000;
/** Tables of a statement whose columns are read. Each takes one of the eight SQL requests that may run at once. */
const MAX_SOURCES = 6;
const BEFORE_TABLE = new Set(["from", "join", "update", "into", "table", "truncate", "using"]);
const AFTER_FROM = new Set(["where", "group", "order", "having", "window", "limit", "offset", "select", "set", "values", "returning", "union", "except", "intersect"]);
const NAMES = `SELECT pg_catalog.to_json(pg_catalog.current_schemas(true)); ${CATALOG_ONLY}
  SELECT json_agg(json_build_array(oid::int8, nspname, quote_ident(nspname))) FROM pg_namespace WHERE nspname !~ '^pg_(toast|temp)';
  SELECT json_agg(json_build_array(relnamespace::int8, relname, quote_ident(relname), oid::int8, relkind))
  FROM (SELECT * FROM pg_class WHERE relkind IN ('r', 'p', 'v', 'm') ORDER BY relispartition, oid LIMIT ${MAX_NAMES}) c;
  SELECT json_agg(json_build_array(pronamespace::int8, proname, quote_ident(proname)))
  FROM (SELECT DISTINCT pronamespace, proname FROM pg_proc WHERE proname !~ '^_' ORDER BY 1, 2 LIMIT ${MAX_NAMES}) p`;

/** Requests by branch, login and SQL. One that the database has refused is not repeated for each key. */
const requests = new Map();
export const forgetNames = () => requests.clear();

function read(sql, shape) {
  const key = JSON.stringify([ofBranch("sql"), login, sql]);
  const onerror = error => {
    if (error.status === 429 || error.status === 503) requests.delete(key);
    throw error;
  };
  if (!requests.has(key)) requests.set(key, query(ofBranch("sql"), sql).then(shape, onerror));
  return requests.get(key);
}

const names = () => read(NAMES, results => {
  const [path, , schemas, relations, functions] = results.map(rows => JSON.parse(rows[0]?.[0] ?? "[]"));
  const schemaNames = new Map(schemas.map(([oid, name]) => [oid, name]));
  return {
    path,
    schemas: schemas.map(([, name, text]) => ({ name, text, kind: "schema" })),
    relations: relations.map(([schema, name, text, oid, kind]) => ({ schema: schemaNames.get(schema), name, text, oid, kind: "vm".includes(kind) ? "view" : "table" })),
    // A function may have the name of a keyword without quotes.
    functions: functions.map(([schema, name, text]) => ({ schema: schemaNames.get(schema), name, text: `${schemaNames.get(schema) === "pg_catalog" ? name : text}(`, kind: "function" })),
  };
});

function columnsOf(relation) {
  const sql = `${CATALOG_ONLY} SELECT json_agg(json_build_array(attname, quote_ident(attname), format_type(atttypid, atttypmod)) ORDER BY attnum)
    FROM pg_attribute WHERE attrelid = ${Number(relation.oid)} AND attnum > 0 AND NOT attisdropped`;
  return read(sql, results => JSON.parse(results[1][0][0] ?? "[]").map(([name, text, kind]) => ({ name, text, kind })));
}

/** The positions among the tokens of a statement at which a table is expected. One may follow the last token. */
function tablePositions(statement) {
  const [positions, isInFrom] = [[], [false]];
  statement.forEach((token, at) => {
    const word = token.kind === "word" && token.name;
    if (token.text === "(") isInFrom.push(false);
    else if (token.text === ")" && isInFrom.length > 1) isInFrom.pop();
    else if (word === "from" || AFTER_FROM.has(word)) isInFrom[isInFrom.length - 1] = word === "from";
    if (BEFORE_TABLE.has(word) || (token.text === "," && isInFrom.at(-1))) positions.push(at + 1);
  });
  return positions;
}

/** The table that is named at a position, with its alias. */
function sourceAt(statement, at) {
  const isQualified = statement[at + 1]?.text === ".";
  const [schema, table] = isQualified ? [statement[at], statement[at + 2]] : [undefined, statement[at]];
  let next = at + (isQualified ? 3 : 1);
  if (statement[next]?.text.toLowerCase() === "as") next += 1;
  const alias = statement[next]?.name && !isKeyword(statement[next]) ? statement[next] : table;
  return table?.name ? [{ schema: schema?.name, name: table.name, alias }] : [];
}

async function fittingNames(statement, at, qualifiers) {
  const known = await names();
  const resolve = ({ schema, name }) => {
    const named = known.relations.filter(relation => relation.name === name);
    return (schema ? [schema] : known.path).flatMap(inSchema => named.filter(relation => relation.schema === inSchema)).slice(0, 1);
  };
  const columns = async sources => (await Promise.all(sources.flatMap(resolve).slice(0, MAX_SOURCES).map(columnsOf))).flat();
  const within = schemas => item => schemas.includes(item.schema);
  const positions = tablePositions(statement);
  const sources = positions.flatMap(position => sourceAt(statement, position));
  if (positions.includes(at)) {
    return qualifiers.length ? known.relations.filter(within(qualifiers)) : [...known.relations.filter(within(known.path)), ...known.schemas];
  }
  if (qualifiers.length === 2) return columns([{ schema: qualifiers[0], name: qualifiers[1] }]);
  if (qualifiers.length === 1) {
    const aliased = sources.filter(source => source.alias.name === qualifiers[0]);
    if (aliased.length) return columns(aliased);
    return [...(await columns([{ name: qualifiers[0] }])), ...[...known.relations, ...known.functions].filter(within(qualifiers))];
  }
  const aliases = sources.map(({ alias }) => ({ name: alias.name, text: alias.text, kind: "alias" }));
  return [...(await columns(sources)), ...aliases, ...known.functions.filter(within(known.path)), ...known.schemas];
}

/**
 * The place of the caret: the range from `start` to `end` that a suggestion replaces, the `prefix` that has been typed there, and
 * the names before it. Null in a string or a comment.
 */
export function placeOf(sql, caret) {
  if (sql.length > MAX_LENGTH) return null;
  const all = tokens(sql);
  const under = all.find(token => token.start < caret && caret <= token.end);
  if (["comment", "string", "literal"].includes(under?.kind)) return null;
  const isName = under?.name !== undefined;
  // A quote that is not closed yet reaches over the rest of the text.
  const isOpen = under?.kind === "quoted" && !/^"([^"]|"")*"$/.test(under.text);
  const [start, end] = isName ? [under.start, isOpen ? caret : under.end] : [caret, caret];
  const significant = text => tokens(text).filter(token => token.kind !== "space" && token.kind !== "comment");
  const [earlier, later] = [significant(sql.slice(0, start)), significant(sql.slice(end))];
  const isEnd = token => token.text === ";";
  const before = earlier.slice(earlier.findLastIndex(isEnd) + 1);
  const after = later.some(isEnd) ? later.slice(0, later.findIndex(isEnd)) : later;
  const qualifiers = [];
  let at = before.length;
  for (; qualifiers.length < 2 && before[at - 1]?.text === "." && before[at - 2]?.name; at -= 2) qualifiers.unshift(before[at - 2].name);
  const typed = sql.slice(start, caret);
  return { start, end, typed, prefix: tokens(typed)[0]?.name ?? "", qualifiers, at, statement: [...before, { kind: "caret", text: "" }, ...after] };
}

/** The `items` for a place, each with a `name`, the `text` to insert and a `kind`, and the `problem` if names cannot be read. */
export async function suggestions({ statement, at, qualifiers, typed, prefix }) {
  let problem = null;
  const found = at === 0 && !qualifiers.length ? [] : await fittingNames(statement, at, qualifiers).catch(error => ((problem = error.message), []));
  const takesKeyword = !qualifiers.length && !typed.startsWith('"') && !tablePositions(statement).includes(at);
  const cased = word => (/[a-z]/.test(typed) ? word : word.toUpperCase());
  const keywords = takesKeyword ? [...KEYWORDS].map(name => ({ name, text: cased(name), kind: "keyword" })) : [];
  const isSystem = item => ["pg_catalog", "information_schema"].includes(item.kind === "schema" ? item.name : item.schema);
  const rank = item => (isSystem(item) ? 4 : { alias: 1, table: 1, view: 1, keyword: 2, schema: 3, function: 3 }[item.kind] ?? 0);
  const wanted = prefix.toLowerCase();
  const matching = [...found, ...keywords].filter(item => item.name.toLowerCase().startsWith(wanted));
  // Columns stay in the order of their table.
  matching.sort((one, other) => rank(one) - rank(other) || (rank(one) && (one.name < other.name ? -1 : Number(one.name > other.name))));
  return { items: [...new Map(matching.map(item => [item.text, item])).values()].slice(0, MAX_SUGGESTIONS), problem };
}
