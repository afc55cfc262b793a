// The calls of the admin API that the fixtures need.
"use strict";

const { randomBytes } = require("node:crypto");
const { setTimeout: sleep } = require("node:timers/promises");
const { Endpoint, TIMEOUT_MS } = require("./http.js");

const POLL_MS = 20;
const CONFLICT = 409;

/** A client of one server's admin API. */
class Admin {
  #api;

  /** @param {import("./process.js").Description} description */
  constructor(description) {
    this.#api = new Endpoint(`${description.admin}/v1/clusters/dev`, { authorization: `Bearer ${description.token}` });
  }

  /**
   * Creates a branch of the present state of `parent`, and returns its name.
   * @param {string} parent
   */
  async createBranch(parent) {
    const name = `test-${randomBytes(8).toString("hex")}`;
    await this.#api.call("POST", `branches?branchId=${name}`, { parent });
    return name;
  }

  /**
   * Ends the sessions of a branch, and deletes the branch for good.
   * @param {string} name
   */
  async dropBranch(name) {
    await this.#api.call("DELETE", `branches/${name}?purge=true`);
  }

  /**
   * Replaces the compute of a branch.
   * @param {string} branch
   */
  async restart(branch) {
    await this.#api.call("POST", `branches/${branch}:restart`);
  }

  /** Gives the read pool a node if it has none, and waits until the pool is ready. */
  async startReadPool() {
    for (let waitedMs = 0; waitedMs < TIMEOUT_MS; waitedMs += POLL_MS) {
      const pool = await this.#api.call("GET", "instances/read-pool");
      if (pool.readPoolConfig.nodeCount === 0) {
        // A conflict means that another worker is making the same change.
        await this.#api.call("PATCH", "instances/read-pool", { readPoolConfig: { nodeCount: 1 } }, CONFLICT);
      } else if (pool.state === "READY" && pool.nodes?.length) {
        return;
      }
      await sleep(POLL_MS);
    }
    throw new Error(`The Alluvium replica was not ready after ${TIMEOUT_MS} ms.`);
  }
}

module.exports = { Admin };
