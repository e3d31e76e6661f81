/** The optional trigger. A relay's clock moves only when a test advances it, so a row that arrives otherwise was not found by a poll. */
import { expect, setDefaultTimeout, test } from "bun:test";
import postgres from "postgres";
import { REQUEST_BYTES_DEFAULT } from "../../../src/domain/limits.ts";
import { PostgresOutbox } from "../../../src/io/sql/outbox/postgres-outbox.ts";
import { OUTBOX_WAKE_SQL } from "../../../src/io/sql/outbox/tables.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { OutboxRelay } from "../../../src/services/outbox/outbox-relay.ts";
import { FOLLOW_UP_MS } from "../../../src/services/outbox/wake-schedule.ts";
import { eventually } from "../../support/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { pico } from "../../support/outbox-migration.ts";
import { PGBOUNCER_MISSING, PGBOUNCER_PATH, startPgbouncer } from "../../support/pgbouncer.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { type Application, configOf } from "./application.ts";
import { POLL_MS, Stage } from "./stage.ts";

setDefaultTimeout(240_000);

const WAIT_MS = 100_000;
const HOUR_MS = 3_600_000;
const hasPgbouncer = PGBOUNCER_PATH !== null || process.env.CI !== undefined;
if (!hasPgbouncer) console.log(`skipped: the outbox's trigger through pgbouncer: ${PGBOUNCER_MISSING}`);

class RunningRelay {
  readonly clock = new ManualClock();
  readonly logged = noted();
  readonly #relay: OutboxRelay;
  isAllowed = true;
  /** The signal of each call of `listen`. */
  readonly listens: AbortSignal[] = [];
  wakeCount = 0;

  constructor(
    private readonly stage: Stage,
    url = stage.application.url,
  ) {
    const database = new PostgresOutbox(configOf(`${url}?connect_timeout=60`), systemClock);
    const scan = database.scan.bind(database);
    const listen = database.listen.bind(database);
    // On a slow machine, the relay would otherwise rest after its scans.
    database.scan = async (request) => ({ ...(await scan(request)), durationMs: 0 });
    database.listen = (listener, random, signal) => {
      this.listens.push(signal);
      const onWake = () => {
        this.wakeCount += 1;
        listener.onWake();
      };
      return listen({ ...listener, onWake }, random, signal);
    };
    this.#relay = new OutboxRelay({
      clock: this.clock,
      random: systemRandom,
      log: this.logged.log,
      database,
      settings: { allowedPrefixes: ["/"], pollMs: POLL_MS },
      requestBytesMax: REQUEST_BYTES_DEFAULT,
      metadata: stage.core.metadata,
      cluster: stage.core.cluster,
      isAllowed: () => this.isAllowed,
      onFatal: (error) => stage.core.fail(error),
    });
    this.#relay.start();
  }

  pollUntil(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
    const poll = async () => {
      await this.clock.advance(POLL_MS);
      return condition();
    };
    return eventually(what, poll, WAIT_MS);
  }

  async sendByPoll(body: string): Promise<void> {
    await this.stage.application.insert("/a", [body]);
    await this.pollUntil(`${body} is sent`, () => this.stage.application.isDrained());
  }

  async sendByWake(body: string, sql = this.stage.application.sql): Promise<void> {
    await this.stage.application.insert("/a", [body], sql);
    await eventually(`${body} is sent`, () => this.stage.application.isDrained(), WAIT_MS);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#relay.stop();
  }
}

/** A listening connection has last run either its `LISTEN` or its ping. */
async function listenerPids({ sql }: Application): Promise<number[]> {
  const found = await sql`
    SELECT pid FROM pg_stat_activity WHERE datname = current_database() AND query IN ('LISTEN pico_outbox', 'SELECT 1')`;
  return found.map(({ pid }) => pid);
}

describeOnPostgres("the outbox's trigger", (server) => {
  test("--wake adds it to the SQL, which can be split at semicolons and run twice, and needs no further rights", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const plain = (await pico(["outbox", "sql"])).output;
    const { output } = await pico(["outbox", "sql", "--wake"]);
    expect(plain).not.toContain("wake");
    expect(output).toBe(`${plain}\n${OUTBOX_WAKE_SQL}`);
    for (const statement of (output + output).split(";")) if (statement.trim() !== "") await application.sql.unsafe(statement);

    const role = `writer_${application.database}`;
    await application.sql.unsafe(`CREATE ROLE ${role}; GRANT INSERT ON pico_outbox TO ${role}`);
    const writer = application.connect();
    await writer.unsafe(`SET ROLE ${role}`);
    await using relay = new RunningRelay(stage);
    await relay.pollUntil("it listens", () => relay.wakeCount > 0);
    await relay.sendByWake("first", writer);
    await relay.sendByWake("second", writer);
    expect(await stage.bodies("/a")).toEqual(["first", "second"]);
  });

  test("a relay listens only while it relays and the trigger is there", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await using relay = new RunningRelay(stage);
    await relay.sendByPoll("before");
    expect(relay.listens).toEqual([]);

    const startListening = async (body: string) => {
      const { wakeCount } = relay;
      await relay.pollUntil("it listens", () => relay.wakeCount > wakeCount);
      await relay.sendByWake(body);
    };
    const stopListening = () => relay.pollUntil("it has disconnected", async () => (await listenerPids(application)).length === 0);
    await application.sql.unsafe(OUTBOX_WAKE_SQL);
    await startListening("added");
    await application.sql`ALTER TABLE pico_outbox DISABLE TRIGGER pico_outbox_wake`;
    await stopListening();
    await application.sql`ALTER TABLE pico_outbox ENABLE TRIGGER pico_outbox_wake`;
    await startListening("enabled");
    relay.isAllowed = false;
    await stopListening();
    relay.isAllowed = true;
    await startListening("allowed");
    await application.sql`DROP FUNCTION pico_outbox_wake CASCADE`;
    await stopListening();
    await relay.sendByPoll("after");
    expect(await stage.bodies("/a")).toEqual(["before", "added", "enabled", "allowed", "after"]);
    expect(relay.listens.map(({ aborted }) => aborted)).toEqual([true, true, true]);
  });

  test("after a lost connection it listens again and finds the rows that it has missed, and a stop disconnects it", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await application.sql.unsafe(OUTBOX_WAKE_SQL);
    {
      await using relay = new RunningRelay(stage);
      await relay.pollUntil("it listens", () => relay.wakeCount > 0);
      await relay.sendByWake("before");
      // This row sends no wake, so only the reconnect can find it.
      await application.sql.unsafe(`BEGIN; SET LOCAL session_replication_role = replica;
        INSERT INTO pico_outbox (stream, body) VALUES ('/a', 'missed'); COMMIT`);
      const { wakeCount } = relay;
      for (const pid of await listenerPids(application)) await application.sql`SELECT pg_terminate_backend(${pid})`;
      await eventually("it has reconnected", async () => relay.wakeCount > wakeCount && (await application.isDrained()), WAIT_MS);
      await relay.sendByWake("after");
    }
    expect(await stage.bodies("/a")).toEqual(["before", "missed", "after"]);
    await eventually("it has disconnected", async () => (await listenerPids(application)).length === 0, WAIT_MS);
  });

  test("with room for only one connection, a relay warns once, and its listener gives way to its polls", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const role = `limited_${application.database}`;
    await application.sql.unsafe(`${OUTBOX_WAKE_SQL} CREATE USER ${role} PASSWORD 'secret' CONNECTION LIMIT 1;
      GRANT SELECT, UPDATE, DELETE ON pico_outbox, pico_outbox_state TO ${role}`);
    await using relay = new RunningRelay(stage, `postgres://${role}:secret@127.0.0.1:${server().port}/${application.database}`);
    const warnings = () => relay.logged.lines.filter(({ text }) => text.includes("cannot listen")).map(({ text }) => text);
    await relay.sendByPoll("before");
    await relay.pollUntil("it warns", () => warnings().length > 0);
    // The relay's clock stands still, so the listener is the first to connect again, as it may be after a restart of the database.
    await application.sql`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = ${role}`;
    // A poll that was in flight may have connected again first, so its connection is ended too.
    const listenerHasConnection = async () => {
      if (relay.wakeCount > 0) return true;
      // A poll that has lost its connection stops the listener, and only a later poll starts it again.
      if (relay.listens.at(-1).aborted) await relay.clock.advance(POLL_MS);
      await application.sql`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
        WHERE usename = ${role} AND query NOT ILIKE 'listen%' AND backend_start < now() - interval '3 seconds'`;
      return false;
    };
    await eventually("the listener has the connection", listenerHasConnection, WAIT_MS);
    await relay.sendByPoll("after");
    expect(await stage.bodies("/a")).toEqual(["before", "after"]);
    expect(warnings()).toEqual([expect.stringContaining("too many connections")]);
  });

  test("it works on a partitioned table in another schema, for a writer with an empty search path", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    const role = `writer_${application.database}`;
    await application.connect().unsafe(`CREATE SCHEMA app; SET search_path = app;
      ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON FUNCTIONS FROM PUBLIC;
      CREATE TABLE pico_outbox (LIKE public.pico_outbox INCLUDING ALL) PARTITION BY RANGE (id);
      CREATE TABLE first_rows PARTITION OF pico_outbox DEFAULT;
      ${OUTBOX_WAKE_SQL} ${OUTBOX_WAKE_SQL}
      CREATE ROLE ${role}; GRANT USAGE ON SCHEMA app TO ${role}; GRANT INSERT ON pico_outbox TO ${role}`);
    let wakeCount = 0;
    await application.connect().listen("pico_outbox", () => {
      wakeCount += 1;
    });
    const writer = application.connect();
    await writer.unsafe(`SET ROLE ${role}; SET search_path = ''`);
    await writer`INSERT INTO app.pico_outbox (stream, body) VALUES ('/a', 'first')`;
    await eventually("it has notified", () => wakeCount === 1, WAIT_MS);
  });

  test("an open transaction holds up no wake, and a commit does not wait for the lock of another", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await application.sql.unsafe(OUTBOX_WAKE_SQL);
    await using relay = new RunningRelay(stage);
    await relay.pollUntil("it listens", () => relay.wakeCount > 0);
    const open = application.connect();
    await open.unsafe("BEGIN");
    await application.insert("/a", ["rolled back"], open);
    await relay.sendByWake("woken");
    // This runs the trigger now, so the transaction holds its lock.
    await open.unsafe("SET CONSTRAINTS ALL IMMEDIATE");
    await relay.sendByPoll("polled");
    await open.unsafe("ROLLBACK");
    await open.unsafe(`BEGIN; INSERT INTO pico_outbox (stream) VALUES ('/a');
      SET CONSTRAINTS pico_outbox_wake IMMEDIATE; TRUNCATE pico_outbox; ROLLBACK`);
    expect(await stage.bodies("/a")).toEqual(["woken", "polled"]);
  });

  test("a wake is followed by a poll, is not lost during a scan, and waits only as long as slow scans take", async () => {
    await using stage = await Stage.start(server());
    const relay = stage.relay({ pollMs: HOUR_MS });
    const { rounds, clock } = relay;
    const countScans = async (afterMs: number) => {
      const before = relay.scanCount;
      await clock.advance(afterMs);
      await rounds.run();
      return relay.scanCount - before;
    };
    relay.onScan = (scan) => ({ ...scan, durationMs: 0 });
    await rounds.run();
    expect(await countScans(FOLLOW_UP_MS)).toBe(0);
    expect(rounds.wake()).toBeTrue();
    expect([await countScans(0), await countScans(0), await countScans(FOLLOW_UP_MS), await countScans(FOLLOW_UP_MS)]).toEqual([
      1, 0, 1, 0,
    ]);

    relay.onScan = (scan) => {
      rounds.wake();
      return { ...scan, durationMs: 20 };
    };
    rounds.wake();
    expect([await countScans(0), await countScans(0), await countScans(19), await countScans(1)]).toEqual([1, 1, 0, 1]);
  });

  test.skipIf(!hasPgbouncer)(
    "through a transaction pooler a relay warns once, polls, and leaves the application's session alone",
    async () => {
      await using stage = await Stage.start(server());
      const { application } = stage;
      await application.sql.unsafe(OUTBOX_WAKE_SQL);
      await using stack = new AsyncDisposableStack();
      const pgbouncer = stack.adopt(await startPgbouncer(server(), ["pool_mode = transaction", "default_pool_size = 1"]), (own) =>
        own.stop(),
      );
      const url = application.url.replace(`:${server().port}/`, `:${pgbouncer.port}/`);
      const relay = stack.use(new RunningRelay(stage, url));
      const warnings = () => relay.logged.lines.filter(({ text }) => text.includes("cannot listen")).map(({ text }) => text);
      await relay.pollUntil("it warns", () => warnings().length > 0);
      await relay.sendByPoll("polled");
      expect(await stage.bodies("/a")).toEqual(["polled"]);
      expect(warnings()).toEqual([expect.stringMatching(/^warn: the outbox only polls.*pooler in transaction/)]);
      expect([relay.listens.length, relay.wakeCount]).toEqual([1, 0]);
      const pooled = stack.adopt(postgres(url, { max: 1, prepare: false }), (own) => own.end({ timeout: 0 }));
      const left = await pooled`SELECT current_setting('statement_timeout') AS timeout, ARRAY(SELECT pg_listening_channels()) AS channels`;
      expect([...left]).toEqual([{ timeout: "0", channels: [] }]);
    },
  );

  test.skipIf(!hasPgbouncer)("an application behind a transaction pooler wakes a relay behind a session pooler", async () => {
    await using stage = await Stage.start(server());
    const { application } = stage;
    await application.sql.unsafe(OUTBOX_WAKE_SQL);
    await using stack = new AsyncDisposableStack();
    const urlThrough = async (mode: string) => {
      const { port } = stack.adopt(await startPgbouncer(server(), [`pool_mode = ${mode}`]), (own) => own.stop());
      return application.url.replace(`:${server().port}/`, `:${port}/`);
    };
    const pooled = stack.adopt(postgres(await urlThrough("transaction"), { max: 1, prepare: false }), (own) => own.end({ timeout: 0 }));
    const relay = stack.use(new RunningRelay(stage, await urlThrough("session")));
    await relay.pollUntil("it listens", () => relay.wakeCount > 0);
    await relay.sendByWake("first", pooled);
    await relay.sendByWake("second", pooled);
    expect(await stage.bodies("/a")).toEqual(["first", "second"]);
  });
});
