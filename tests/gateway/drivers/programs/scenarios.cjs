// The scenarios and the loop of commands that the two JavaScript applications share.
const readline = require("node:readline");
const { Pool } = require("pg");

const ATTEMPTS = 5;

// Drizzle wraps the errors of node-postgres.
const stateOf = (error) => error.code ?? error.cause?.code ?? "-";

// A subclass supplies `database`, `insert`, `insertDuplicate`, `transaction` and `subtransaction`.
exports.Application = class {
  async open() {
    await this.pool?.end();
    this.pool = new Pool({ max: 1, idleTimeoutMillis: 0 });
    // Without these listeners, a lost connection would end the process. The statement that meets the loss fails by itself.
    this.pool.on("error", () => {}).on("connect", (client) => client.on("error", () => {}));
    (await this.pool.connect()).release();
    return [];
  }

  async autocommit(key) {
    await this.insert(this.database(), key, 1);
    return [1];
  }

  plain(key) {
    return this.transaction(async (outer) => {
      await this.insert(outer, key, 1);
      await this.insert(outer, key, 2);
      return [1, 2];
    });
  }

  nested(key) {
    return this.transaction(async (outer) => {
      await this.insert(outer, key, 1);
      await this.subtransaction(outer, (inner) => this.insert(inner, key, 2));
      await this.insert(outer, key, 3);
      return [1, 2, 3];
    });
  }

  async retry(key) {
    for (let attempt = 1; ; attempt++) {
      try {
        return await this.nested(key);
      } catch (error) {
        if (stateOf(error) !== "40001" || attempt === ATTEMPTS) throw error;
      }
    }
  }

  catching(key, innerWork, { catchesAll }) {
    return this.transaction(async (outer) => {
      await this.insert(outer, key, 1);
      try {
        await this.subtransaction(outer, innerWork);
        return [1, 2];
      } catch (error) {
        if (!catchesAll && stateOf(error) !== "23505") throw error;
        return [1];
      }
    });
  }

  duplicate(key) {
    return this.catching(key, (inner) => this.insertDuplicate(inner), { catchesAll: false });
  }

  catchAll(key) {
    return this.catching(key, (inner) => this.insert(inner, key, 2), { catchesAll: true });
  }

  catchAllDuplicate(key) {
    return this.catching(key, (inner) => this.insertDuplicate(inner), { catchesAll: true });
  }

  async serve() {
    for await (const line of readline.createInterface({ input: process.stdin })) {
      const [command, key] = line.split(" ");
      const method = command.replace(/_(.)/g, (_, letter) => letter.toUpperCase());
      const report = await this[method](Number(key)).then(
        (items) => `returned ${items.join(" ")}`,
        (error) => `raised ${stateOf(error)} ${error.message.split("\n")[0]}`,
      );
      console.log(report);
    }
    await this.pool?.end();
  }
};
