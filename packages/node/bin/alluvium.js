#!/usr/bin/env node
// The `alluvium` command of the npm package. It runs the binary with the same arguments and streams, and returns its status.
"use strict";

const { spawn } = require("node:child_process");
const { accessSync, constants } = require("node:fs");
const { signals } = require("node:os").constants;
const { binaryPath } = require("../lib/binary.js");

/** @param {unknown} error */
function fail(error) {
  console.error(`alluvium: ${error instanceof Error ? error.message : error}`);
  process.exit(127);
}

function launch() {
  const binary = binaryPath();
  const options = process.argv.slice(2);
  // A failed `execve` aborts the process instead of throwing an error.
  accessSync(binary, constants.X_OK);
  // Since version 22.15, Node.js can replace itself with the binary, which then receives every signal directly.
  process.execve?.(binary, [binary, ...options], process.env);

  const child = spawn(binary, options, { stdio: "inherit" });
  for (const signal of /** @type {const} */ (["SIGINT", "SIGTERM", "SIGHUP"])) {
    process.on(signal, () => child.kill(signal));
  }
  child.on("error", fail);
  child.on("exit", (status, signal) => process.exit(signal ? 128 + signals[signal] : status));
}

try {
  launch();
} catch (error) {
  fail(error);
}
