// The calls of the admin API that the fixtures need.
"use strict";

const { randomBytes } = require("node:crypto");
const { Agent, request } = require("node:http");
const { text } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");

const TIMEOUT_MS = 60_000;
const POLL_MS = 20;
const OK = 200;
const CONFLICT = 409;

/** A client of one server's admin API. */
class Admin {
  #address;
  #headers;
  // Unlike `fetch` and the global agent, this agent never uses a proxy that the environment names.
  #agent = new Agent();

  /** @param {import("./process.js").Description} description */
  constructor(description) {
    this.#address = description.admin;
    this.#headers = { authorization: `Bearer ${description.token}`, "content-type": "application/json" };
  }

  /**
   * Creates a branch of the present state of `parent`, and returns its name.
   * @param {string} parent
   */
  async createBranch(parent) {
    const name = `test-${randomBytes(8).toString("hex")}`;
    await this.#call("POST", `branches?branchId=${name}`, { parent });
    return name;
  }

  /**
   * Ends the sessions of a branch, and deletes the branch for good.
   * @param {string} name
   */
  async dropBranch(name) {
    await this.#call("DELETE", `branches/${name}?purge=true`);
  }

  /**
   * Replaces the compute of a branch.
   * @param {string} branch
   */
  async restart(branch) {
    await this.#call("POST", `branches/${branch}:restart`);
  }

  /** Gives the read pool a node if it has none, and waits until the pool is ready. */
  async startReadPool() {
    for (let waitedMs = 0; waitedMs < TIMEOUT_MS; waitedMs += POLL_MS) {
      const pool = await this.#call("GET", "instances/read-pool");
      if (pool.readPoolConfig.nodeCount === 0) {
        // A conflict means that another worker is making the same change.
        await this.#call("PATCH", "instances/read-pool", { readPoolConfig: { nodeCount: 1 } }, CONFLICT);
      } else if (pool.state === "READY" && pool.nodes?.length) {
        return;
      }
      await sleep(POLL_MS);
    }
    throw new Error(`The Alluvium replica was not ready after ${TIMEOUT_MS} ms.`);
  }

  /**
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   * @param {number} [allowedStatus]
   */
  async #call(method, path, body, allowedStatus) {
    const options = { method, headers: this.#headers, agent: this.#agent, timeout: TIMEOUT_MS };
    /** @type {import("node:http").IncomingMessage} */
    const response = await new Promise((resolve, reject) => {
      const call = request(`${this.#address}/v1/clusters/dev/${path}`, options, resolve);
      call.on("timeout", () => call.destroy(new Error(`${TIMEOUT_MS} ms have passed`)));
      call.on("error", (cause) => reject(new Error(`Alluvium did not answer ${method} ${path}: ${cause.message}`, { cause })));
      call.end(JSON.stringify(body));
    });
    const answer = await text(response);
    if (response.statusCode !== OK && response.statusCode !== allowedStatus) {
      throw new Error(`Alluvium refused ${method} ${path} with status ${response.statusCode}: ${answer}`);
    }
    return JSON.parse(answer);
  }
}

module.exports = { Admin };
