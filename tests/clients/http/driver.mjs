// Compares Neon's driver, over HTTP and over WebSocket, with node-postgres on the PostgreSQL port of the same server. driver.rs runs it.

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';

import { Client, Pool, neon, neonConfig } from '@neondatabase/serverless';
import { eq } from 'drizzle-orm';
import { drizzle as overHttp } from 'drizzle-orm/neon-http';
import { drizzle as overWebSocket } from 'drizzle-orm/neon-serverless';
import { drizzle as overTcp } from 'drizzle-orm/node-postgres';
import * as columns from 'drizzle-orm/pg-core';
import pg from 'pg';
import ws from 'ws';

const { DATABASE_URL, HTTP_ADDRESS, REPOSITORY } = process.env;
neonConfig.fetchEndpoint = `http://${HTTP_ADDRESS}/sql`;
neonConfig.wsProxy = `${HTTP_ADDRESS}/v2`;
neonConfig.useSecureWebSocket = false;
neonConfig.webSocketConstructor = ws;

const reference = new pg.Client(DATABASE_URL);
const sql = neon(DATABASE_URL, { fullResults: true });
const pool = new Pool({ connectionString: DATABASE_URL });
// The pool sends its password unasked, and this client waits until it is asked.
const client = new Client(DATABASE_URL);
client.neonConfig.pipelineConnect = false;
await reference.connect();
await client.connect();
const batch = { query: async (text, values) => (await sql.transaction([sql.query(text, values)]))[0] };

const ERROR_FIELDS = ['message', 'severity', 'code', 'detail', 'hint', 'position', 'internalPosition', 'internalQuery', 'where', 'schema',
  'table', 'column', 'dataType', 'constraint', 'routine'];
const errorFields = (error) => Object.fromEntries(ERROR_FIELDS.map((name) => [name, (error.cause ?? error)[name]]));
let comparisons = 0;

/** Asserts that `work` has the same outcome for each of `others` as for `expected`, and returns that outcome. */
async function compare(what, expected, others, work) {
  // Each driver has its own classes for fields and intervals. A clone has only their data.
  const outcome = (connection) => work(connection).then(structuredClone, errorFields);
  const wanted = await outcome(expected);
  for (const [name, other] of Object.entries(others)) {
    assert.deepEqual({ what, name, outcome: await outcome(other) }, { what, name, outcome: wanted });
    comparisons += 1;
  }
  return wanted;
}

function compareQuery(text, values = []) {
  return compare(text, reference, { sql, batch, pool, client }, async (connection) => {
    const { command, rowCount, fields, rows } = await connection.query(text, values);
    return { command, rowCount, fields, rows };
  });
}

await reference.query(`
  CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE EXTENSION vector; CREATE EXTENSION cube; CREATE EXTENSION postgis;
  CREATE TYPE mood AS ENUM ('glad'); CREATE TYPE pair AS (n int, t text); CREATE DOMAIN positive AS int CHECK (VALUE > 0);
  INSERT INTO t VALUES (1)`);

// Every type, with the values of the other drivers' suites and of the fuzz corpus: alone, as NULL, and in an array.
const read = (path) => readFileSync(`${REPOSITORY}/tests/${path}`, 'utf8');
const samples = [
  ...JSON.parse(read('clients/drivers/values.json')).flatMap(({ type, values }) => values.map((value) => [type, value])),
  ...[...read('fuzz/corpus/values.txt').matchAll(/^([^#~\n]+)~(.*)$/gm)].map(([, type, value]) => [type, value.replaceAll('\\\\', '\\')]),
  ['mood', 'glad'], ['pair', '(1,"a b")'], ['positive', '1'], ['xml', '<a b="c"/>'], ['tsvector', 'a:1 b'], ['tsquery', 'a & !b'],
  ['regclass', 't'], ['box', '(1,2),(3,4)'], ['text', '"\\\u0001\n\u2028😀['],
];
const valid = [];
for (const [type, value] of samples) {
  // The corpus also has values that the server refuses.
  await reference.query(`SELECT ARRAY[$1::${type}]`, [value]).then(() => valid.push([type, value]), () => {});
}
const types = new Set(valid.map(([type]) => type));
assert.deepEqual(types, new Set(samples.map(([type]) => type)));
while (valid.length > 0) {
  const some = valid.splice(0, 50);
  const list = some.map(([type], i) => `$${i + 1}::${type} AS v${i}, NULL::${type} AS n${i}, ARRAY[$${i + 1}::${type}] AS a${i}`);
  assert.equal((await compareQuery(`SELECT ${list}`, some.map(([, value]) => value))).rowCount, 1);
}

for (const [code, text, values] of [
  [undefined, 'SELECT $1::int a, $2::int[] b, $3::bytea c, $4::text d, $5::jsonb e, $6::bool f, $7::timestamptz g, $8::int8 h',
    [1, [1, null], Buffer.from([0, 255]), null, { k: [1] }, true, new Date(0), 2n ** 62n]],
  [undefined, 'SELECT n, n AS "a ""name""" FROM t'],
  [undefined, 'SELECT n FROM t WHERE false'],
  [undefined, 'SELECT FROM generate_series(1, 2)'],
  [undefined, 'UPDATE t SET n = n'],
  [undefined, 'INSERT INTO t VALUES (1) ON CONFLICT (n) DO UPDATE SET n = 1'],
  [undefined, 'CREATE TABLE IF NOT EXISTS t ()'],
  [undefined, 'SHOW DateStyle'],
  [undefined, ''],
  ['42601', 'SELECT 1 FROM FROM'],
  ['42883', 'SELECT missing(1)'],
  ['22P02', 'SELECT $1::int', ['é']],
  ['08P01', 'SELECT $1::int', [1, 2]],
  ['22012', 'SELECT 1 / (3 - n) FROM generate_series(1, 5) n'],
  ['23505', 'INSERT INTO t VALUES (1)'],
  ['23502', 'INSERT INTO t VALUES (NULL)'],
  ['23514', 'SELECT 0::positive'],
  ['42703', "DO $$ BEGIN EXECUTE 'SELECT missing'; END $$"],
  ['P0001', "DO $$ BEGIN RAISE 'no' USING DETAIL = 'because', HINT = 'try'; END $$"],
]) {
  assert.equal((await compareQuery(text, values)).code, code, text);
}

const modes = await sql.transaction(
  ['isolation', 'read_only', 'deferrable'].map((name) => sql.query(`SHOW transaction_${name}`)),
  { isolationLevel: 'Serializable', readOnly: true, deferrable: true, arrayMode: true },
);
assert.deepEqual(modes.map(({ rows }) => rows[0][0]), ['serializable', 'on', 'on']);

const wrongPassword = DATABASE_URL.replace(':right@', ':wrong@');
await assert.rejects(async () => neon(wrongPassword)`SELECT 1`, { code: '28P01' });
await assert.rejects(new Pool({ connectionString: wrongPassword }).query('SELECT 1'), { code: '28P01' });

const notified = new Promise((resolve) => client.once('notification', resolve));
await client.query('LISTEN news');
await sql`NOTIFY news, 'hello'`;
assert.equal((await notified).payload, 'hello');

// Drizzle comes last, because it replaces the driver's parsers of dates for the whole process.
const typed = [
  [columns.integer(), 1], [columns.smallint(), 2], [columns.bigint({ mode: 'bigint' }), 2n ** 62n], [columns.boolean(), true],
  [columns.text(), 'é"'], [columns.varchar({ length: 5 }), 'a'], [columns.char({ length: 2 }), 'ab'], [columns.numeric(), '1.50'],
  [columns.real(), 1.5], [columns.doublePrecision(), 0.1], [columns.json(), { a: [1] }], [columns.jsonb(), { b: null }],
  [columns.uuid(), '00000000-0000-0000-0000-000000000001'], [columns.time(), '01:02:03'], [columns.date(), '2020-02-29'],
  [columns.timestamp(), new Date(1e12)], [columns.timestamp({ withTimezone: true }), new Date(1e12)], [columns.interval(), '1 day'],
  [columns.inet(), '192.0.2.1'], [columns.cidr(), '192.0.2.0/24'], [columns.macaddr(), '00:00:5e:00:53:01'],
  [columns.macaddr8(), '00:00:5e:ef:10:00:00:01'], [columns.point(), [1, 2]], [columns.line(), [1, 2, 3]],
  [columns.bit({ dimensions: 2 }), '10'], [columns.vector({ dimensions: 2 }), [1, 2]], [columns.halfvec({ dimensions: 2 }), [1, 2]],
  [columns.sparsevec({ dimensions: 2 }), '{1:1}/2'], [columns.text().array(), ['a,b', 'c']], [columns.pgEnum('mood', ['glad'])(), 'glad'],
];
const table = columns.pgTable('typed', Object.fromEntries(typed.map(([column], i) => [`c${i}`, column])));
const row = Object.fromEntries(typed.map(([, value], i) => [`c${i}`, value]));
const definitions = columns.getTableConfig(table).columns.map((column) => `${column.name} ${column.getSQLType()}`);
await reference.query(`CREATE TABLE typed (${definitions}, PRIMARY KEY (c0))`);

const http = overHttp({ client: neon(DATABASE_URL) });
const webSocket = overWebSocket({ client: pool });
const outcome = await compare('Drizzle', overTcp({ client: reference }), { http, webSocket }, async (db) => ({
  inserted: await db.insert(table).values(row).returning(),
  duplicate: await db.insert(table).values(row).catch(errorFields),
  found: await db.select().from(table).where(eq(table.c0, 1)),
  deleted: (await db.delete(table)).rowCount,
}));
assert.deepEqual(outcome.found, [row]);
assert.equal(outcome.duplicate.code, '23505');

await assert.rejects(http.batch([http.insert(table).values(row), http.insert(table).values(row)]), { code: '23505' });
await assert.rejects(webSocket.transaction((tx) => tx.insert(table).values(row).then(() => tx.rollback())), /Rollback/);
assert.deepEqual(await http.batch([http.select().from(table)]), [[]]);

await Promise.all([reference.end(), client.end(), pool.end()]);
console.log(`${comparisons} comparisons passed, with ${types.size} types`);
