// The entry point of the package, which index.d.ts documents. It is CommonJS, so that both `require` and `import` can load it.
"use strict";

const { binaryPath } = require("./lib/binary.js");
const { databasePerTest } = require("./lib/hooks.js");
const { start } = require("./lib/server.js");

module.exports = { binaryPath, databasePerTest, start };
