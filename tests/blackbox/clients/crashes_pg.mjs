// Executes the requests of crash_clients.py, which describes the protocol. crashes_pg.mjs PORT URL…
import { once } from "node:events";
import net from "node:net";
import readline from "node:readline";
import pg from "pg";

async function serve(client, control) {
  let fatal;
  client.on("error", (error) => (fatal ??= error));
  for await (const line of readline.createInterface({ input: control })) {
    const [text, parameter] = line.split("\t");
    try {
      if (fatal) throw fatal;
      const result = await client.query({ text, values: parameter ? [parameter] : undefined, rowMode: "array" });
      control.write(`00000\t${result.rowCount ?? 0}\t${result.rows.map((row) => row[0])}\n`);
    } catch (error) {
      control.write(`${error.code ?? "none"}\t0\t${error.message.replaceAll("\n", " ")}\n`);
    }
  }
  await client.end();
}

for (const connectionString of process.argv.slice(3)) {
  const client = new pg.Client({ connectionString });
  await client.connect();
  const control = net.connect(Number(process.argv[2]), "127.0.0.1");
  await once(control, "connect");
  serve(client, control);
}
