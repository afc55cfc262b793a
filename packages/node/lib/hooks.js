// Gives each test a copy by means of the hooks of Vitest, Jest or node:test.
//
// A copy is dropped before the next test, and not in `afterEach`. The runners disagree about the order of those hooks, and the
// application's own hook must be able to close its connections first.
"use strict";

const { DEFAULT_TIMEOUT_MS } = require("./once.js");
const { start } = require("./server.js");

/** @import * as api from "../index" */

/** @type {typeof api.databasePerTest} */
function databasePerTest(hooks, options) {
  /** @type {api.Server | undefined} */
  let server;
  /** @type {api.Template | undefined} */
  let template;
  /** @type {api.Database | undefined} */
  let database;
  let isReplacing = false;

  async function replaceCopy() {
    if (isReplacing) throw new Error("databasePerTest() cannot serve concurrent tests. Call server.copy() in each of them.");
    isReplacing = true;
    const previous = database;
    database = undefined;
    try {
      await previous?.drop();
      server ??= await start();
      template ??= await server.template(options);
      database = await server.copy(template);
      database.makeDefault();
    } finally {
      isReplacing = false;
    }
  }

  async function close() {
    database = undefined;
    await server?.close();
  }

  function current() {
    if (!database) throw new Error("The database of databasePerTest() exists only while a test runs.");
    return database;
  }

  if ("afterAll" in hooks) {
    // Vitest and Jest allow a hook only some seconds by default, but the first call includes the migration.
    const timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
    hooks.beforeEach(replaceCopy, timeoutMs);
    hooks.afterAll(close, timeoutMs);
  } else {
    hooks.beforeEach(replaceCopy);
    hooks.after(close);
  }
  return {
    get url() {
      return current().url;
    },
    get branch() {
      return current().branch;
    },
    get server() {
      return current().server;
    },
    failover: () => current().failover(),
    replica: () => current().replica(),
  };
}

module.exports = { databasePerTest };
