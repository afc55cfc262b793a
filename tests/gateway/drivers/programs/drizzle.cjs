// The application for Drizzle, on a pool of node-postgres.
const { drizzle } = require("drizzle-orm/node-postgres");
const { integer, pgTable, serial } = require("drizzle-orm/pg-core");
const { Application } = require("./scenarios.cjs");

const entries = pgTable("entries", { id: serial().primaryKey(), key: integer(), item: integer() });

class DrizzleApplication extends Application {
  database() {
    return drizzle(this.pool);
  }

  insert(database, key, item) {
    return database.insert(entries).values({ key, item });
  }

  insertDuplicate(database) {
    return database.insert(entries).values({ id: 0 });
  }

  transaction(work) {
    return this.database().transaction(work);
  }

  subtransaction(outer, work) {
    return outer.transaction(work);
  }
}

new DrizzleApplication().serve();
