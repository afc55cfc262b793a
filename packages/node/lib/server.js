// The public objects: a server and the copies on it. index.d.ts documents their members.
"use strict";

const { Admin } = require("./admin.js");
const { Copies } = require("./copies.js");
const { bypassProxy, pointAt } = require("./environment.js");
const { migrateOnce } = require("./once.js");
const { temporaryServer } = require("./process.js");
const { storeSequencePositions } = require("./sequences.js");

/** @import * as api from "../index" */

/** @type {typeof api.start} */
async function start(options = []) {
  return new Server(await temporaryServer(options));
}

/**
 * Returns the URL of a branch, whose name must need no escapes. Both the user name and the option select the branch.
 * The URL of `main` has the option too, because the PGOPTIONS of a copy would otherwise apply to it.
 * @param {string} serverUrl
 * @param {string} branch
 */
function branchUrl(serverUrl, branch) {
  const url = branch === "main" ? serverUrl : serverUrl.replace("://", `://pg_branch.${branch}.`);
  return `${url}?options=pg_branch.${branch}`;
}

class Server {
  #process;
  #admin;
  #copies;
  /**
   * The function that restores the environment, for each branch at which the environment has been pointed.
   * @type {Map<string, () => void>}
   */
  #defaults = new Map();
  /** @type {Promise<void> | undefined} */
  #closing;

  /** @param {import("./process.js").ServerProcess} serverProcess */
  constructor(serverProcess) {
    this.#process = serverProcess;
    this.#admin = new Admin(serverProcess.description);
    this.#copies = new Copies(this.#admin);
    this.url = this.#url("main");
    this.http = serverProcess.description.http;
    this.#makeDefault("main");
  }

  /** @param {api.TemplateOptions} options */
  async template(options) {
    if (typeof options?.name !== "string" || typeof options.migrate !== "function") {
      throw new TypeError("A template needs an object with a `name` and a function `migrate`.");
    }
    const migrateNewBranch = async () => {
      const branch = await this.#admin.createBranch("main");
      this.#makeDefault(branch);
      try {
        await options.migrate(this.#url(branch));
      } finally {
        this.#endDefault(branch);
      }
      await storeSequencePositions(this.http, this.#url(branch));
      // A connection pool that outlives the migration must not be able to change the template.
      return this.#admin.createBranch(branch);
    };
    return { branch: await migrateOnce(this.#process.description.directory, options.name, migrateNewBranch, options.timeoutMs) };
  }

  /**
   * @param {api.Template} template
   * @returns {Promise<api.Database>}
   */
  async copy(template = { branch: "main" }) {
    // Without this check, a forgotten `await` would yield a copy of `main`.
    if (typeof template.branch !== "string") throw new TypeError("copy() needs the awaited result of template().");
    const branch = await this.#copies.take(template.branch);
    const drop = () => {
      this.#endDefault(branch);
      return this.#copies.release(branch);
    };
    return {
      url: this.#url(branch),
      branch,
      server: this,
      failover: () => this.#admin.restart(branch),
      replica: () => this.#replica(branch),
      makeDefault: () => this.#makeDefault(branch),
      drop,
      [Symbol.asyncDispose]: drop,
    };
  }

  failover() {
    return this.#admin.restart("main");
  }

  replica() {
    return this.#replica("main");
  }

  /** @param {api.NeonConfig} neonConfig */
  configureNeon(neonConfig) {
    const address = new URL(this.http);
    bypassProxy(address.hostname);
    neonConfig.fetchEndpoint = `${address.origin}/sql`;
    neonConfig.wsProxy = () => `${address.host}/v2`;
    neonConfig.useSecureWebSocket = false;
  }

  close() {
    for (const branch of this.#defaults.keys()) this.#endDefault(branch);
    this.#closing ??= this.#copies.close().finally(() => this.#process.stop());
    return this.#closing;
  }

  [Symbol.asyncDispose]() {
    return this.close();
  }

  /** @param {string} branch */
  #url(branch) {
    return branchUrl(this.#process.description.url, branch);
  }

  /** @param {string} branch */
  async #replica(branch) {
    await this.#admin.startReadPool();
    return branchUrl(this.#process.description.read_url, branch);
  }

  /** @param {string} branch */
  #makeDefault(branch) {
    this.#endDefault(branch);
    this.#defaults.set(branch, pointAt(this.#url(branch)));
  }

  /** @param {string} branch */
  #endDefault(branch) {
    this.#defaults.get(branch)?.();
    this.#defaults.delete(branch);
  }
}

module.exports = { branchUrl, start };
