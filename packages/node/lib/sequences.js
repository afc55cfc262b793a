// Prepares the sequences of a template for copying.
//
// A sequence logs its values in advance, so a branch would continue with a gap, as a server does after a crash. Tests often expect
// particular keys. `setval` logs the exact position.
"use strict";

const { Endpoint } = require("./http.js");

// The last value of an unused sequence is null, for which `setval` does nothing.
const STORE_POSITIONS = `
SELECT count(pg_catalog.setval(oid, pg_catalog.pg_sequence_last_value(oid)))
FROM pg_catalog.pg_class WHERE relkind = 'S' AND relpersistence <> 't'
`;
// The migration may have left a transaction open that holds the lock of a sequence.
const LIMIT_WAITS = "SET lock_timeout = '10s'";
// The last header overrides a read-only default that the migration may have given to a database.
const HEADERS = { "neon-raw-text-output": "true", "neon-array-mode": "true", "neon-batch-read-only": "false" };

/**
 * Logs the position of each used sequence in all databases of a branch.
 * @param {string} http The address of SQL over HTTP.
 * @param {string} url The URL of the branch.
 */
async function storeSequencePositions(http, url) {
  for (const [name] of await query(http, url, "SELECT datname FROM pg_catalog.pg_database WHERE datallowconn")) {
    const database = new URL(url);
    database.pathname = `/${encodeURIComponent(name)}`;
    await query(http, database.href, STORE_POSITIONS);
  }
}

/**
 * @param {string} http
 * @param {string} url
 * @param {string} text
 * @returns {Promise<string[][]>}
 */
async function query(http, url, text) {
  const endpoint = new Endpoint(http, { ...HEADERS, "neon-connection-string": url });
  const queries = [LIMIT_WAITS, text].map((statement) => ({ query: statement, params: [] }));
  const { results } = await endpoint.call("POST", "sql", { queries });
  return results.at(-1).rows;
}

module.exports = { storeSequencePositions };
