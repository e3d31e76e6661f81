/**
 * A Bun server that does only what an idle node must: four times a second a worker reads from SQLite, and once a second it commits a
 * row. It shows the limit set by the runtime.
 *
 *   bun bench/lib/bare-poll.ts PORT DATABASE_FILE
 */
import { Database } from "bun:sqlite";

declare const self: Worker;

const POLL_MS = 250;
const POLLS_PER_HEARTBEAT = 4;

if (Bun.isMainThread) {
  Bun.serve({ hostname: "127.0.0.1", port: Number(process.argv[2]), fetch: () => new Response() });
  const worker = new Worker(import.meta.url, { argv: process.argv.slice(2) });
  worker.onmessage = () => {};
  let polls = 0;
  setInterval(() => {
    worker.postMessage({ call: { method: "read" } });
    if (++polls % POLLS_PER_HEARTBEAT === 0) worker.postMessage({ call: { method: "write" } });
  }, POLL_MS);
} else {
  const database = new Database(process.argv[3]);
  database.run("PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; CREATE TABLE beats (counter); INSERT INTO beats VALUES (0)");
  self.onmessage = ({ data }) => {
    const sql = data.call.method === "read" ? "SELECT counter FROM beats" : "UPDATE beats SET counter = counter + 1";
    self.postMessage({ rows: database.query(sql).all() });
  };
}
