/**
 * The application of the outbox's chaos run. Each transaction locks an entity, numbers its events, and inserts them into both the outbox
 * and a ledger. So the ledger says what was committed, even if a crash hid the outcome from the writer.
 */
import postgres from "postgres";
import type { OutboxStatement, PicoClient } from "../../../../src/client/index.ts";
import type { SeededRandom } from "../../../support/seeded-random.ts";
import type { OutboxEvent } from "./event-check.ts";

export const TARGETS = ["plain", "partitioned", "elastic", "jobs"] as const;
export type Target = (typeof TARGETS)[number];

export const APPLICATION_SQL = `
  CREATE TABLE entities (key text PRIMARY KEY, version integer NOT NULL);
  CREATE TABLE ledger (id text PRIMARY KEY, target text NOT NULL, key text NOT NULL, version integer NOT NULL);`;

const SHORT_WRITERS = 6;
const LONG_WRITERS = 2;
/** Few enough that the short transactions wait for each other's locks. */
const KEYS = 16;
const EVENTS_MAX = 5;
const ROLLBACK_ONE_IN = 8;
const PAUSE_MS_MAX = 100;
const LONG_MS_MAX = 12_000;
const RECONNECT_MS = 200;

export class Application {
  readonly counts = { commits: 0, longCommits: 0, rollbacks: 0, interrupted: 0 };
  readonly #writers: Promise<void>[] = [];
  readonly #stopped = Promise.withResolvers<void>();
  #isStopping = false;

  constructor(
    private readonly url: string,
    private readonly client: PicoClient,
    private readonly random: SeededRandom,
  ) {
    for (let at = 0; at < SHORT_WRITERS; at++) this.#writers.push(this.#write(null));
    for (let at = 0; at < LONG_WRITERS; at++) this.#writers.push(this.#write(`long-${at}`));
  }

  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#stopped.resolve();
    await Promise.all(this.#writers);
  }

  /** A writer of long transactions has a key of its own, so that it holds up no other. */
  async #write(longKey: string | null): Promise<void> {
    while (!this.#isStopping) {
      await using session = new Session(this.url);
      try {
        while (!this.#isStopping) await this.#transact(session, longKey);
      } catch {
        // Postgres was killed. A mistake that fails every transaction shows in the counts.
        this.counts.interrupted += 1;
        await Bun.sleep(RECONNECT_MS);
      }
    }
  }

  async #transact(session: Session, longKey: string | null): Promise<void> {
    const key = longKey ?? `k${this.random.below(KEYS)}`;
    await session.query("BEGIN");
    await this.#insertEvents(session, key);
    // Rows with higher ids are committed and relayed meanwhile.
    if (longKey !== null) await Promise.race([Bun.sleep(this.random.below(LONG_MS_MAX)), this.#stopped.promise]);
    await this.#insertEvents(session, key);
    if (this.random.below(ROLLBACK_ONE_IN) === 0) {
      await session.query("ROLLBACK");
      this.counts.rollbacks += 1;
    } else {
      await session.query("COMMIT");
      this.counts[longKey === null ? "commits" : "longCommits"] += 1;
    }
    await Bun.sleep(this.random.below(PAUSE_MS_MAX));
  }

  async #insertEvents(session: Session, key: string): Promise<void> {
    const target = this.random.pick(TARGETS);
    const count = 1 + this.random.below(EVENTS_MAX);
    const [entity] = await session.query(
      `INSERT INTO entities VALUES ($1, $2) ON CONFLICT (key) DO UPDATE SET version = entities.version + $2 RETURNING version`,
      [key, String(count)],
    );
    const firstVersion = Number(entity?.version) - count;
    const events = Array.from({ length: count }, (_, at) => ({ id: crypto.randomUUID(), target, key, version: firstVersion + at }));
    await session.query("INSERT INTO ledger SELECT * FROM json_populate_recordset(NULL::ledger, $1::text::json)", [JSON.stringify(events)]);
    const { text, values } = this.#statementOf(target, events);
    await session.query(text, values);
  }

  #statementOf(target: Target, events: readonly OutboxEvent[]): OutboxStatement {
    if (target === "jobs") return this.client.queue(target).outboxBatchStatement(events.map((value) => ({ value, key: value.key })));
    return this.client.topic(target).outboxStatement(events.map((event) => ({ key: event.key, body: JSON.stringify(event) })));
  }
}

/** One connection. The driver would replace a lost one silently, and run the rest of a transaction outside it. */
class Session implements AsyncDisposable {
  readonly #sql: postgres.Sql;
  #isLost = false;

  constructor(url: string) {
    const onclose = () => {
      this.#isLost = true;
    };
    this.#sql = postgres(url, { max: 1, prepare: false, fetch_types: false, max_lifetime: null, onnotice: () => {}, onclose });
  }

  async query(text: string, values: string[] = []): Promise<readonly postgres.Row[]> {
    if (this.#isLost) throw new Error("the connection was lost");
    return this.#sql.unsafe(text, values);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#sql.end({ timeout: 0 });
  }
}
