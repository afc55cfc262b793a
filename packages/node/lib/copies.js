// Creates branches ahead of the tests, and drops them behind the tests.
//
// The background work is bounded by one spare branch for each template and one unfinished drop. A failure in the background is thrown
// by the next call that waits for that work, and at the latest by `close`.
"use strict";

/** The branches of one `Server` object. */
class Copies {
  #admin;
  /** @type {Set<string>} */
  #copied = new Set();
  /** @type {Map<string, Promise<string>>} */
  #spares = new Map();
  /** @type {Set<string>} */
  #inUse = new Set();
  #lastDrop = Promise.resolve();
  #closed = false;

  /** @param {InstanceType<typeof import("./admin.js").Admin>} admin */
  constructor(admin) {
    this.#admin = admin;
  }

  /**
   * Returns the name of an unused branch of `parent`.
   * @param {string} parent
   */
  async take(parent) {
    if (this.#closed) throw new Error("The Alluvium server has been closed.");
    const creation = this.#spares.get(parent) ?? this.#admin.createBranch(parent);
    // Many test files need a single copy, so spares begin with the second copy. A spare of `main` could become stale.
    if (this.#copied.has(parent) && parent !== "main") {
      this.#spares.set(parent, awaitedLater(this.#admin.createBranch(parent)));
    }
    this.#copied.add(parent);
    const branch = await creation;
    this.#inUse.add(branch);
    return branch;
  }

  /**
   * Waits for the previous drop, and begins to drop a branch. A second call for the same branch does nothing.
   * @param {string} branch
   */
  async release(branch) {
    if (!this.#inUse.delete(branch)) return;
    const previous = this.#lastDrop;
    const drop = () => this.#admin.dropBranch(branch);
    this.#lastDrop = awaitedLater(previous.then(drop, drop));
    await previous;
  }

  /** Drops all remaining branches. Every step runs, even if another step fails. */
  async close() {
    this.#closed = true;
    const releases = [...this.#inUse].map((branch) => this.release(branch));
    const spares = [...this.#spares.values()].map(async (spare) => this.#admin.dropBranch(await spare));
    const steps = await Promise.allSettled([...releases, ...spares, this.#lastDrop]);
    const errors = steps.flatMap((step) => (step.status === "rejected" ? [step.reason] : []));
    if (errors.length > 0) throw new AggregateError(errors, `Not all copies could be dropped: ${errors[0].message}`);
  }
}

/**
 * Keeps Node.js from reporting a rejection as unhandled. The promise still throws it when it is awaited.
 * @template T
 * @param {Promise<T>} promise
 */
function awaitedLater(promise) {
  promise.catch(() => {});
  return promise;
}

module.exports = { Copies };
