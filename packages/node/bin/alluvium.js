#!/usr/bin/env node
// The `alluvium` command of the npm package. It runs the binary with the same arguments and streams, and returns its status.
"use strict";

const { accessSync, constants } = require("node:fs");
const { binaryPath } = require("../lib/binary.js");

/** Replaces this process with the binary, which then receives every signal directly. */
function launch() {
  const binary = binaryPath();
  if (!process.execve) throw new Error("This command needs Node.js 26 or later, on Linux or macOS.");
  // A failed `execve` aborts the process instead of throwing an error.
  accessSync(binary, constants.X_OK);
  process.execve(binary, [binary, ...process.argv.slice(2)], process.env);
}

try {
  launch();
} catch (error) {
  console.error(`alluvium: ${error instanceof Error ? error.message : error}`);
  process.exit(127);
}
