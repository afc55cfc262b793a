// Runs a migration exactly once among all processes and threads that share a server.
//
// Node.js has no file locks. A worker therefore listens on a port, and claims a template by creating a symbolic link that holds the
// port's number. Only one such creation succeeds. The other workers connect to the port, and wait until the connection ends. It ends
// after the outcome has been recorded, or when the worker dies, in which case there is no record.
"use strict";

const { createHash } = require("node:crypto");
const { once } = require("node:events");
const fs = require("node:fs");
const { connect, createServer } = require("node:net");
const { join } = require("node:path");
const { inspect } = require("node:util");

const LOOPBACK = "127.0.0.1";
const DEFAULT_TIMEOUT_MS = 600_000;

/**
 * Returns the branch that the only call of `migrate` for this name has returned.
 * @param {string} folder
 * @param {string} name
 * @param {() => Promise<string>} migrate
 * @returns {Promise<string>}
 */
async function migrateOnce(folder, name, migrate, timeoutMs = DEFAULT_TIMEOUT_MS) {
  const record = join(folder, `node-template-${createHash("sha256").update(name).digest("hex")}`);
  const claim = `${record}.claim`;
  await ifFirstToClaim(claim, async () => {
    try {
      write(record, { branch: await migrate() });
    } catch (error) {
      write(record, { failure: inspect(error) });
      throw error;
    }
  });
  if (!fs.existsSync(record) && !(await isReleasedWithin(claim, timeoutMs))) {
    throw new Error(`The template ${name} was still being migrated after ${timeoutMs} ms.`);
  }
  if (!fs.existsSync(record)) throw new Error(`A worker died during the migration of the template ${name}.`);
  const outcome = JSON.parse(fs.readFileSync(record, "utf8"));
  if ("failure" in outcome) throw new Error(`The migration of the template ${name} has failed:\n${outcome.failure}`);
  return outcome.branch;
}

/**
 * @param {string} claim
 * @param {() => Promise<void>} work
 */
async function ifFirstToClaim(claim, work) {
  /** @type {import("node:net").Socket[]} */
  const waiting = [];
  const listener = createServer({ pauseOnConnect: true }, (socket) => waiting.push(socket));
  await once(listener.listen({ host: LOOPBACK, port: 0, exclusive: true }), "listening");
  try {
    const { port } = /** @type {import("node:net").AddressInfo} */ (listener.address());
    try {
      fs.symlinkSync(String(port), claim);
    } catch (error) {
      if (/** @type {NodeJS.ErrnoException} */ (error).code === "EEXIST") return;
      throw error;
    }
    await work();
  } finally {
    listener.close();
    for (const socket of waiting) socket.destroy();
  }
}

/**
 * @param {string} claim
 * @param {number} timeoutMs
 * @returns {Promise<boolean>}
 */
function isReleasedWithin(claim, timeoutMs) {
  return new Promise((resolve, reject) => {
    const socket = connect(Number(fs.readlinkSync(claim)), LOOPBACK).resume();
    socket.setTimeout(timeoutMs, () => {
      resolve(false);
      socket.destroy();
    });
    socket.on("error", (/** @type {NodeJS.ErrnoException} */ error) => {
      // These two errors mean that the listener is gone. The event "close" follows them.
      if (error.code !== "ECONNREFUSED" && error.code !== "ECONNRESET") reject(error);
    });
    socket.on("close", () => resolve(true));
  });
}

/**
 * @param {string} record
 * @param {{branch: string} | {failure: string}} outcome
 */
function write(record, outcome) {
  fs.writeFileSync(`${record}.draft`, JSON.stringify(outcome));
  fs.renameSync(`${record}.draft`, record);
}

module.exports = { DEFAULT_TIMEOUT_MS, migrateOnce };
