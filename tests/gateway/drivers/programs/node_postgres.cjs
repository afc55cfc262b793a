// The application for node-postgres, which leaves the statements of transactions to the application.
const { Application } = require("./scenarios.cjs");

class NodePostgresApplication extends Application {
  database() {
    return this.pool;
  }

  insert(client, key, item) {
    return client.query({ name: "insert", text: "INSERT INTO entries (key, item) VALUES ($1, $2)", values: [key, item] });
  }

  insertDuplicate(client) {
    return client.query("INSERT INTO entries (id) VALUES ($1)", [0]);
  }

  async transaction(work) {
    const client = await this.pool.connect();
    try {
      await client.query("BEGIN");
      const result = await work(client);
      await client.query("COMMIT");
      return result;
    } catch (error) {
      await client.query("ROLLBACK");
      throw error;
    } finally {
      client.release();
    }
  }

  async subtransaction(client, work) {
    await client.query("SAVEPOINT inner_work");
    try {
      await work(client);
      await client.query("RELEASE SAVEPOINT inner_work");
    } catch (error) {
      await client.query("ROLLBACK TO SAVEPOINT inner_work");
      throw error;
    }
  }

  async implicitBatch(key) {
    await this.pool.query(`INSERT INTO entries (key, item) VALUES (${key}, 1); INSERT INTO entries (key, item) VALUES (${key}, 2)`);
    return [1, 2];
  }
}

new NodePostgresApplication().serve();
