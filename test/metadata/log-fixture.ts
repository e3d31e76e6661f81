/** The metadata logs of several nodes, sharing an in-memory database and a manual clock. */

import type { RegistrationName } from "../../src/domain/identity/registration.ts";
import { silentLogger } from "../../src/lib/telemetry/log.ts";
import type { Command, Outcome } from "../../src/metadata/commands/command.ts";
import { MetadataLog } from "../../src/metadata/metadata-log.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { SeededRandom } from "../support/seeded-random.ts";
import { MemoryDatabase, MemorySqlStore } from "./memory-sql-store.ts";
import { nodeName, PLAIN, registerCommand } from "./state-fixture.ts";

export interface TestNode {
  readonly log: MetadataLog;
  readonly store: MemorySqlStore;
  /** The errors passed to `onFatal`. */
  readonly fatal: unknown[];
  /** The streams that the node reports to maintenance as in use. */
  readonly inUse: Set<number>;
  /** The value reported in its heartbeats. */
  takesStreams: boolean;
}

export class LogFixture implements AsyncDisposable {
  readonly clock = new ManualClock();
  readonly database = new MemoryDatabase(this.clock);
  readonly #nodes: TestNode[] = [];
  #seed = 1;

  /** Opens an unregistered log that tails the database. `prepare` can set up its store before the first call. */
  async open(prepare: (store: MemorySqlStore) => void = () => undefined): Promise<TestNode> {
    const store = new MemorySqlStore(this.database);
    prepare(store);
    const fatal: unknown[] = [];
    this.#seed += 1;
    const log = await MetadataLog.open({
      store,
      clock: this.clock,
      random: new SeededRandom(this.#seed),
      logger: silentLogger,
      onFatal: (error) => fatal.push(error),
    });
    const node = { log, store, fatal, inUse: new Set<number>(), takesStreams: true };
    this.#nodes.push(node);
    return node;
  }

  /** Opens a log, registers it and starts its loops. */
  async node(name: RegistrationName, replaces: number | null = null): Promise<TestNode> {
    const node = await this.open();
    const outcome = await node.log.register(registerCommand(name, replaces), null);
    if (!outcome.applied) throw new Error(`register rejected: ${outcome.code}`);
    const load = () => ({ isServing: true, takesStreams: node.takesStreams, openStreams: 0, backlogBytes: 0, durableNumber: 0 });
    node.log.start({ load, isInUse: (streamId) => node.inUse.has(streamId) });
    await this.clock.advance(0);
    return node;
  }

  /** Rolls the log back by `rows` rows. */
  loseRows(rows: number): void {
    const head = this.database.statements.readLog(0, 1).head - rows;
    this.database.database.run(`DELETE FROM log WHERE log_index > ${head}`);
    this.database.database.run(`UPDATE log_head SET head = ${head}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }

  async close(): Promise<void> {
    for (const { store } of this.#nodes) {
      store.faultOf = () => null;
      store.unhang();
    }
    const stopped = Promise.all(this.#nodes.map((node) => node.log.stop()));
    await this.clock.advance(60_000);
    await stopped;
    this.database.database.close();
  }
}

export function createCommand(streamId: number, name = `s/${streamId}`): Command {
  return { type: "create_stream", streamId, name, settings: PLAIN, isClosed: false, fork: null };
}

/** Tracks a proposal's state: `pending`, `applied`, the outcome's rejection code, or `rejected <error code>`. */
export function watch(outcome: Promise<Outcome>): { state: string } {
  const watched = { state: "pending" };
  outcome.then(
    (settled) => {
      watched.state = settled.applied ? "applied" : settled.code;
    },
    (error: { code?: string }) => {
      watched.state = `rejected ${error.code}`;
    },
  );
  return watched;
}

export const A = nodeName(1, 10);
export const B = nodeName(2, 10);
