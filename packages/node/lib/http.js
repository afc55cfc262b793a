// Requests in JSON to one of the server's HTTP ports.
"use strict";

const { Agent, request } = require("node:http");
const { text } = require("node:stream/consumers");

const TIMEOUT_MS = 60_000;
const OK = 200;

/** An address, with the headers of every request to it. */
class Endpoint {
  #address;
  #headers;
  // Unlike `fetch` and the global agent, this agent never uses a proxy that the environment names.
  #agent = new Agent();

  /**
   * @param {string} address
   * @param {Record<string, string>} headers
   */
  constructor(address, headers) {
    this.#address = address;
    this.#headers = { ...headers, "content-type": "application/json" };
  }

  /**
   * Returns the answer for a path below the address. Throws unless the status is 200 or `allowedStatus`.
   * @param {string} method
   * @param {string} path
   * @param {object} [body]
   * @param {number} [allowedStatus]
   */
  async call(method, path, body, allowedStatus) {
    const options = { method, headers: this.#headers, agent: this.#agent, timeout: TIMEOUT_MS };
    /** @type {import("node:http").IncomingMessage} */
    const response = await new Promise((resolve, reject) => {
      const call = request(`${this.#address}/${path}`, options, resolve);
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

module.exports = { Endpoint, TIMEOUT_MS };
