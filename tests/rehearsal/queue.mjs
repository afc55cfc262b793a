// Offers pg-boss's own methods over HTTP, because it is a library. POST /METHOD takes the arguments as an array of JSON.
import { createServer } from "node:http";
import { createRequire } from "node:module";
import { json } from "node:stream/consumers";

const { PgBoss } = createRequire(`${process.env.PACKAGES}/`)("pg-boss");
const describe = (error) => `ERROR ${error.code ?? ""} ${error.message}`.replaceAll("\n", " ");

const boss = new PgBoss({ connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 60_000, superviseIntervalSeconds: 10, monitorIntervalSeconds: 10 });
boss.on("error", (error) => console.log(describe(error)));
await boss.start();
// A job whose client has failed expires, and is handed out again.
await boss.createQueue("work", { expireInSeconds: 20, retryLimit: 100 });

createServer(async (request, response) => {
  try {
    response.end(JSON.stringify(await boss[request.url.slice(1)](...(await json(request)))));
  } catch (error) {
    console.log(describe(error));
    response.writeHead(500).end(describe(error));
  }
}).listen(process.env.PORT, "127.0.0.1");
