/** The application of `held-connections.ci.test.ts`. It prints, for each way to use a connection, the job's outcome or the warning. */
import { drizzle } from "drizzle-orm/node-postgres";
import pg from "pg";
import { JobWarning, PicoClient } from "./client.mjs";
import { withDefer } from "./example.mjs";

async function withFinally({ job, pool, ship }) {
  const connection = await pool.connect();
  try {
    await job.step("ship", () => ship(connection));
  } finally {
    connection.release();
  }
}

const withTimeout = (parts) => withFinally(parts);
const transactionAroundStep = ({ job, pool, ship }) => drizzle(pool).transaction(() => job.step("ship", ship));
const transactionInStep = ({ job, pool, ship }) => job.step("ship", () => drizzle(pool).transaction(ship));

async function outcomeOf(handle) {
  const connectionTimeoutMillis = handle === withTimeout ? 5000 : 0;
  const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL, max: 1, connectionTimeoutMillis });
  const client = new PicoClient({ url: process.env.PICO_ENDPOINT });
  const queue = client.queue(handle.name);
  await queue.create({ backoffMs: 2000 });
  await queue.send("order");
  let hasFailed = false;
  async function ship() {
    if (hasFailed) return;
    hasFailed = true;
    throw new Error("the carrier is down");
  }
  return new Promise((resolve) => {
    const onError = (error) => error instanceof JobWarning && resolve(error.message);
    void queue.work((job) => handle({ job, pool, ship }), { untilEmpty: true, onError }).then(() => resolve("succeeded"));
  });
}

const handlers = [withDefer, withFinally, withTimeout, transactionAroundStep, transactionInStep];
const outcomes = await Promise.all(handlers.map(async (handle) => [handle.name, await outcomeOf(handle)]));
console.log(JSON.stringify(Object.fromEntries(outcomes)));
// The blocked workers never end.
process.exit(0);
