// Starts and stops the process of `alluvium dev --temporary`.
"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { existsSync } = require("node:fs");
const { createInterface } = require("node:readline");
// The timers are bound now, because tests may replace the global ones.
const { clearTimeout, setTimeout } = require("node:timers");
const { binaryPath } = require("./binary.js");

const TIMEOUT_MS = 60_000;

/** @typedef {Record<"url" | "read_url" | "http" | "admin" | "token" | "directory", string>} Description */
/** @typedef {{description: Description, stop(): Promise<void>}} ServerProcess */

/**
 * Returns the shared server that the environment names, and otherwise a new server.
 * @param {readonly string[]} options
 * @returns {Promise<ServerProcess>}
 */
async function temporaryServer(options) {
  const shared = process.env.ALLUVIUM_TEMPORARY_SERVER;
  if (!shared) return spawnServer(options);
  const description = JSON.parse(shared);
  if (!existsSync(description.directory)) {
    throw new Error(`The shared Alluvium server in ${description.directory} has ended, or runs on another machine.`);
  }
  return { description, stop: async () => {} };
}

/** @param {readonly string[]} options */
async function spawnServer(options) {
  // The server ends when its standard input closes, so it cannot outlive this process. As a detached process it does not receive the
  // terminal's Ctrl-C, and is still there when the fixtures are torn down.
  const child = spawn(binaryPath(), ["dev", "--temporary", ...options], { stdio: ["pipe", "pipe", "inherit"], detached: true });
  const ended = once(child, "exit").then(([status, signal]) => status ?? signal);

  /** @type {<T>(step: Promise<T>) => Promise<T>} */
  const killIfLate = (step) => {
    const timer = setTimeout(() => child.kill("SIGKILL"), TIMEOUT_MS);
    return step.finally(() => clearTimeout(timer));
  };

  const [line] = await killIfLate(Promise.race([once(createInterface(child.stdout), "line"), ended.then(() => [])]));
  if (line === undefined) {
    if (child.killed) throw new Error(`The Alluvium server was not ready after ${TIMEOUT_MS} ms.`);
    throw new Error(`The Alluvium server ended with status ${await ended} before it was ready. Its standard error has the reason.`);
  }
  // A server that is never closed must not keep the test runner alive.
  child.unref();
  /** @type {import("node:net").Socket} */ (child.stdout).unref();

  async function stop() {
    child.kill("SIGTERM");
    const status = await killIfLate(ended);
    if (status !== 0) throw new Error(`The Alluvium server ended with status ${status}.`);
  }
  return { description: JSON.parse(line), stop };
}

module.exports = { temporaryServer };
