/**
 * Runs three nodes that relay an outbox. The application has a Postgres of its own, behind pgbouncer in transaction mode, and writes for a
 * stream, both kinds of topic and a queue. Each round kills or pauses a node, mostly the lease holder, and adds a partition meanwhile.
 * Every other round also kills the application's Postgres. The elastic topic is split, merged and moved throughout.
 *
 *   bun test/e2e/cluster/outbox/chaos.ts [--seconds N] [--seed N]
 *
 * It lasts `--seconds`, and at least one round. `event-check.ts` has the checks.
 */
import { readFileSync } from "node:fs";
import { parseArgs } from "node:util";
import type { Row } from "postgres";
import { isPostgresThere, POSTGRES_PASSWORD, type PostgresServer, startPostgres } from "../../../../scripts/postgres.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { OUTBOX_TABLES_SQL } from "../../../../src/io/sql/outbox/tables.ts";
import { eventually } from "../../../support/eventually.ts";
import { PGBOUNCER_MISSING, PGBOUNCER_PATH, startPgbouncer } from "../../../support/pgbouncer.ts";
import { closeWithout, closeWithoutPostgres } from "../../../support/postgres-suite.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { CHAOS_FLAGS, type ChaosRun, runChaos } from "../chaos-run.ts";
import type { PostgresCluster } from "../postgres-cluster.ts";
import { problemsOf } from "../problems-of.ts";
import { type Fault, NodeFaults } from "../topics/node-faults.ts";
import { Operator, SEGMENTS_MAX } from "../topics/operator.ts";
import { APPLICATION_SQL, Application, TARGETS, type Target } from "./application.ts";
import { findProblems, type OutboxEvent, type StoredEvent } from "./event-check.ts";

/** The first rounds take them in this order. */
const FAULTS: readonly Fault[] = ["kill -9 until fenced", "kill -9", "pause until fenced", "kill -9", "kill -9", "graceful restart"];
const OTHER_NODE_ONE_IN = 4;
const CALM_MS_MAX = 1500;
const PROGRESS_MS_MAX = 120_000;
const RETRY = { attemptsMax: Number.POSITIVE_INFINITY, totalMs: PROGRESS_MS_MAX, pauseMsMax: 500 };

const { values: flags } = parseArgs({ options: CHAOS_FLAGS });

process.exit(await main());

async function main(): Promise<number> {
  if (!isPostgresThere()) return closeWithoutPostgres();
  if (PGBOUNCER_PATH === null) return closeWithout(PGBOUNCER_MISSING);
  await using servers = new AsyncDisposableStack();
  // A kill then loses the latest commits, unless the relay makes its own wait for the log.
  const database = servers.adopt(await startPostgres(null, ["fsync=off", "synchronous_commit=off"]), (server) => server.stop());
  await query(database, OUTBOX_TABLES_SQL + APPLICATION_SQL);
  const pooler = servers.adopt(await startPgbouncer(database, ["pool_mode = transaction", "server_login_retry = 1"]), (own) => own.stop());
  const url = database.url().replace(`:${database.port}/`, `:${pooler.port}/`);
  const flagsOf = () => ["--outbox", url, "--outbox-allow", ...TARGETS.map((target) => `/${target}`)];
  return await runChaos({ title: "outbox chaos:", flags, flagsOf }, (chaos) => run(chaos, database, url));
}

async function run({ cluster, verdicts, seconds, seed }: ChaosRun, database: PostgresServer, url: string): Promise<void> {
  const random = new SeededRandom(seed);
  const ports = cluster.portsFrom(1);
  const clientAt = (at: number) => new PicoClient({ url: `http://127.0.0.1:${ports[at % ports.length]}`, retry: RETRY });
  const client = clientAt(0);
  let partitions = 2;
  await client.stream("/plain").create();
  await client.topic("/partitioned").create({ partitions });
  await client.topic("/elastic").create({ segments: { min: 1, max: SEGMENTS_MAX } });
  // A queue delivers at least once, so its source is kept to be judged.
  const queue = client.queue<OutboxEvent>("jobs");
  await queue.create({ trim: false, leaseMs: 2000, attemptsMax: null });

  const handled = new Set<string>();
  const stopping = new AbortController();
  const workOptions = { concurrency: 50, signal: stopping.signal, onError: () => {} };
  const working = problemsOf(() => queue.work((message) => void handled.add(message.json().id), workOptions).then(() => []));
  const application = new Application(url, client, random);
  const faults = new NodeFaults(cluster, random);
  const operator = new Operator(cluster, random, { elastic: "/elastic", fixed: "/partitioned" });
  let databaseKills = 0;

  const untilRecovered = (what: string, condition: () => Promise<boolean>) => {
    const poll = async () => {
      await Bun.sleep(100);
      await faults.restartFenced();
      return condition();
    };
    return eventually(what, poll, PROGRESS_MS_MAX);
  };
  const untilRelayed = async () => {
    const [last] = await query(database, "SELECT coalesce(max(id), 0) AS id FROM pico_outbox");
    const remaining = `SELECT 1 FROM pico_outbox WHERE id <= ${last?.id} AND error IS NULL LIMIT 1`;
    await untilRecovered("the rows committed so far are relayed", async () => (await query(database, remaining)).length === 0);
  };
  const runRound = async (round: number) => {
    const { commits } = application.counts;
    await untilRecovered("the application commits", async () => application.counts.commits > commits);
    await untilRelayed();
    await Bun.sleep(random.below(CALM_MS_MAX));
    if (round % 2 === 0) {
      await database.halt("SIGKILL");
      await database.resume();
      databaseKills += 1;
      const { commits: commitsBefore } = application.counts;
      await untilRecovered("the application commits again", async () => application.counts.commits > commitsBefore);
      await untilRelayed();
    }
    const isOtherNode = round > 0 && random.below(OTHER_NODE_ONE_IN) === 0;
    const nodeId = isOtherNode ? 1 + random.below(ports.length) : await findLeaseHolder(cluster, untilRecovered);
    // The topic grows between an append and its retry. The request goes to the next node, which is up.
    partitions += 1;
    const injecting = faults.inject(FAULTS[round] ?? random.pick(FAULTS), nodeId);
    await Promise.all([injecting, clientAt(nodeId).topic("/partitioned").updateSettings({ partitions })]);
  };

  const runProblems = await problemsOf(async () => {
    try {
      const endMs = performance.now() + seconds * 1000;
      for (let round = 0; round === 0 || performance.now() < endMs; round++) await runRound(round);
    } finally {
      await Promise.all([application.stop(), operator.stop()]);
    }
    await untilRelayed();
    await untilRecovered("the queue is empty", async () => {
      const { ready, leased, delayed } = await queue.describe();
      return ready + leased + delayed === 0;
    });
    return (await query(database, "SELECT id, error FROM pico_outbox")).map(({ id, error }) => `row ${id} remains: ${error}`);
  });
  stopping.abort();
  verdicts.judge("the relay rides out every fault, and empties the table", [...runProblems, ...operator.problems, ...(await working)]);
  verdicts.judge("no log shows the password", logsWithPassword(cluster));

  for (const target of TARGETS) {
    const committed = (await query(database, `SELECT id, key, version FROM ledger WHERE target = '${target}'`)) as OutboxEvent[];
    console.log(`${target}: ${committed.length} rows`);
    const problems = await problemsOf(async () => findProblems(committed, await readEvents(client, target)));
    verdicts.judge(`${target}: every committed row is stored once, in the order of its key, and no other`, problems);
    if (target !== "jobs") continue;
    const unhandled = committed.filter(({ id }) => !handled.has(id)).map(({ id }) => `the job ${id} was not handled`);
    verdicts.judge("every committed job reaches the worker", unhandled);
  }
  const faultCounts = [...faults.counts].map(([fault, count]) => `${fault}: ${count}`).join(", ");
  console.log(
    `transactions: ${JSON.stringify(application.counts)}; ${operator.reshapeCount} requests to reshape; ${partitions} partitions`,
  );
  console.log(`faults: ${faultCounts}, kill -9 of Postgres: ${databaseKills}`);
}

/** Takes a new connection each time, because Postgres may have been killed since the last. */
async function query(database: PostgresServer, text: string): Promise<Row[]> {
  const sql = database.client();
  try {
    return [...(await sql.unsafe(text))];
  } finally {
    await sql.end();
  }
}

async function findLeaseHolder(
  cluster: PostgresCluster,
  until: (what: string, condition: () => Promise<boolean>) => Promise<void>,
): Promise<number> {
  let holder = 0;
  await until("a node holds the lease", async () => {
    const claims = cluster.nodes.map(({ ports }) =>
      fetch(`http://127.0.0.1:${ports.admin}/admin/cluster`)
        .then((response) => response.json() as Promise<{ leaseHolder?: boolean }>)
        .then(({ leaseHolder }) => leaseHolder === true)
        // The node has been fenced, and the next poll restarts it.
        .catch(() => false),
    );
    holder = (await Promise.all(claims)).indexOf(true) + 1;
    return holder > 0;
  });
  return holder;
}

async function readEvents(client: PicoClient, target: Target): Promise<StoredEvent[]> {
  const records = await Array.fromAsync(client.topic(target).records({ live: "off" }));
  return records.map((record) => ({ ...(record.json() as OutboxEvent), lane: target === "partitioned" ? record.segment : 0 }));
}

function logsWithPassword({ nodes }: PostgresCluster): string[] {
  const forms = [POSTGRES_PASSWORD, encodeURIComponent(POSTGRES_PASSWORD)];
  const lines = nodes.flatMap(({ logPath }) => readFileSync(logPath, "utf8").split("\n"));
  return lines.filter((line) => forms.some((form) => line.includes(form)));
}
