// Finds the server's binary, which is in a package of its own for each platform.
"use strict";

const PACKAGES = ["alluvium-linux-x64", "alluvium-linux-arm64", "alluvium-darwin-arm64"];

/** @type {typeof import("../index").binaryPath} */
function binaryPath() {
  if (process.env.ALLUVIUM_BINARY) return process.env.ALLUVIUM_BINARY;
  const name = `alluvium-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/alluvium`);
  } catch (cause) {
    const problem = PACKAGES.includes(name)
      ? `The package ${name}, which holds the Alluvium server, is not installed. Install it from its file`
      : `No package holds the Alluvium server for ${process.platform} on ${process.arch}. The packages are ${PACKAGES.join(", ")}. ` +
        "Use one of their platforms";
    throw new Error(`${problem}, or set ALLUVIUM_BINARY to the path of a binary.`, { cause });
  }
}

module.exports = { binaryPath };
