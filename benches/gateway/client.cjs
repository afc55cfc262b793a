// The client of `faults` for node-postgres: `node client.cjs URL`. It behaves as `client.py` does.
const { Client } = require("pg");

const client = new Client(process.argv[2]);
let isEnding = false;
process.stdin.on("end", () => (isEnding = true)).resume();

async function insert(label, name) {
  const text = "INSERT INTO entry (label) VALUES ($1) RETURNING id || '|' || label AS line";
  return (await client.query({ name, text, values: [label] })).rows[0].line;
}

async function transfer(label) {
  for (;;) {
    try {
      await client.query("BEGIN");
      await client.query("UPDATE account SET balance = balance - 1 WHERE id = 0");
      const row = await insert(label, "insert");
      await client.query("UPDATE account SET balance = balance + 1 WHERE id = 1");
      await client.query("COMMIT");
      return row;
    } catch (error) {
      if (error.code !== "40001") throw error;
      console.log("retry");
      await client.query("ROLLBACK");
    }
  }
}

async function main() {
  await client.connect();
  for (let number = 0; !isEnding; number++) {
    console.log(await insert(`node ${number}`));
    console.log(await transfer(`node ${number} transfer`));
  }
  await client.end();
}

main();
