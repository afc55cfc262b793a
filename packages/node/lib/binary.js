// Finds the server's binary, which npm installs as part of an optional package for each platform.
"use strict";

/** @type {typeof import("../index").binaryPath} */
function binaryPath() {
  if (process.env.ALLUVIUM_BINARY) return process.env.ALLUVIUM_BINARY;
  const name = `alluvium-${process.platform}-${process.arch}`;
  try {
    return require.resolve(`${name}/bin/alluvium`);
  } catch (cause) {
    throw new Error(
      `The package ${name}, which holds the Alluvium server, is not installed. Either optional dependencies were omitted, or no ` +
        "such package exists for this platform. Install the package, or set ALLUVIUM_BINARY to the path of a binary.",
      { cause },
    );
  }
}

module.exports = { binaryPath };
