// The `globalSetup` module for Vitest and Jest. It starts the one server that all workers of a run share.
"use strict";

const { pointAt } = require("./lib/environment.js");
const { temporaryServer } = require("./lib/process.js");
const { branchUrl } = require("./lib/server.js");

module.exports = async function setup() {
  // The variable is set under `alluvium run`, and when Jest's watch mode repeats the setup.
  if (process.env.ALLUVIUM_TEMPORARY_SERVER) return undefined;

  const server = await temporaryServer([]);
  process.env.ALLUVIUM_TEMPORARY_SERVER = JSON.stringify(server.description);
  // The workers inherit this environment, so a module that reads DATABASE_URL when it is imported finds no real database.
  const restore = pointAt(branchUrl(server.description.url, "main"));
  // Vitest calls this function after the run. Jest ignores it, and the server then ends with Jest's process.
  return async () => {
    delete process.env.ALLUVIUM_TEMPORARY_SERVER;
    restore();
    await server.stop();
  };
};
