// Connects as docs/connect.md describes, then runs one statement from standard input. timeouts_pg.mjs URL…
import { text } from "node:stream/consumers";
import pg from "pg";

async function connect(urls) {
  const errors = [];
  for (const connectionString of urls) {
    const client = new pg.Client({ connectionString, connectionTimeoutMillis: 3000 });
    try {
      await client.connect();
      return client;
    } catch (error) {
      errors.push(error);
    }
  }
  throw new AggregateError(errors, "could not connect to any server");
}

const client = await connect(process.argv.slice(2));
console.log("connected");
try {
  await client.query(await text(process.stdin));
} finally {
  await client.end();
}
