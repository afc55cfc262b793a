// Replaces the environment variables that lead drivers and migration tools to a database.
//
// A complete URL does not protect a test from the developer's variables: libpq prefers PGHOSTADDR to the host of a URL, and most
// migration tools read DATABASE_URL themselves.
"use strict";

const { runInThisContext } = require("node:vm");

const CONNECTION_VARIABLE =
  /^(DATABASE_URL$|PG(HOST|PORT|USER|PASS|DATABASE|SERVICE|OPTIONS|SSL|GSS|REQUIRE|CHANNELBINDING|TARGETSESSIONATTRS))/;

/**
 * The variables of each active `pointAt`, oldest first. The newest entry applies, and the entries may end in any order.
 * @type {Set<NodeJS.ProcessEnv>}
 */
const overrides = new Set();
/**
 * The developer's own variables, while there is an override.
 * @type {NodeJS.ProcessEnv}
 */
let original = {};

/**
 * Points the environment of this process at the URL of a branch, and returns the function that undoes this.
 * @param {string} url
 */
function pointAt(url) {
  const parts = new URL(url);
  const branch = parts.search.replace("?options=pg_branch.", "");
  const variables = {
    DATABASE_URL: url,
    PGHOST: parts.hostname,
    PGPORT: parts.port,
    PGUSER: parts.username,
    PGPASSWORD: parts.password,
    PGDATABASE: parts.pathname.slice(1),
    PGSSLMODE: "disable",
    // A client that replaces the role must stay in the branch. Unlike the URL's form of the option, this one suits PostgreSQL too.
    ...(branch === "main" ? {} : { PGOPTIONS: `-c alluvium.branch=${branch}` }),
  };
  if (overrides.size === 0) {
    original = Object.fromEntries(Object.entries(process.env).filter(([name]) => CONNECTION_VARIABLE.test(name)));
  }
  overrides.add(variables);
  apply();
  return () => {
    if (overrides.delete(variables)) apply();
  };
}

/**
 * Exempts a host from the proxy that `fetch` and `WebSocket` may take from the environment.
 * @param {string} host
 */
function bypassProxy(host) {
  for (const environment of environments()) {
    const exempt = (environment.no_proxy ?? environment.NO_PROXY ?? "").split(",").filter(Boolean);
    if (!exempt.includes(host) && !exempt.includes("*")) environment.no_proxy = [...exempt, host].join(",");
  }
}

function apply() {
  for (const environment of environments()) {
    for (const name of Object.keys(environment)) {
      if (CONNECTION_VARIABLE.test(name)) delete environment[name];
    }
    Object.assign(environment, [...overrides].at(-1) ?? original);
  }
}

/**
 * Jest gives a test file a copy of `process.env`, but a child process, such as a migration tool, inherits the real one.
 * @returns {Set<NodeJS.ProcessEnv>}
 */
function environments() {
  return new Set([process.env, runInThisContext("process.env")]);
}

module.exports = { bypassProxy, pointAt };
