import { describe, expect, test } from "bun:test";
import type { Heartbeat } from "../../../src/io/sql/sql-store.ts";
import { sleep } from "../../../src/lib/clock.ts";
import { awaitHeartbeatStall } from "../../../src/metadata/membership/predecessor-monitor.ts";
import type { RegistrationEntry } from "../../../src/metadata/state/entries.ts";
import { codeOf } from "../../support/code-of.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { silentLog } from "../../support/silent-log.ts";
import { MemoryDatabase, MemorySqlStore } from "../memory-sql-store.ts";
import { nodeName, StateFixture } from "../state-fixture.ts";

const VICTIM = nodeName(1);
const LIMIT_MS = 5000;
const BEAT_MS = 1000;

/** One process's connection. Each call is delayed, and takes effect at the end of the delay. */
class SlowSqlStore extends MemorySqlStore {
  callMs = 0;
  /** No call takes effect before this time. */
  stalledUntilMs = 0;

  constructor(
    database: MemoryDatabase,
    private readonly clock: ManualClock,
  ) {
    super(database);
  }

  override async checkWrites(): Promise<void> {
    await this.#pass();
    return super.checkWrites();
  }

  override async readHeartbeats(): Promise<readonly Heartbeat[]> {
    await this.#pass();
    return super.readHeartbeats();
  }

  override async heartbeat(beat: Omit<Heartbeat, "isMarked">): Promise<{ readonly refused: boolean; readonly nowMs: number }> {
    await this.#pass();
    return super.heartbeat(beat);
  }

  async #pass(): Promise<void> {
    if (this.callMs > 0) await sleep(this.clock, this.callMs);
    const leftMs = this.stalledUntilMs - this.clock.monotonicMs();
    if (leftMs > 0) await sleep(this.clock, leftMs);
  }
}

function victimEntry(): RegistrationEntry {
  const f = new StateFixture();
  f.register(VICTIM);
  const entry = f.state.registration(VICTIM);
  if (entry === null) throw new Error("the victim is registered");
  return { ...entry, failoverTimeoutMs: LIMIT_MS };
}

function makeHost(load = "{}") {
  const clock = new ManualClock();
  const database = new MemoryDatabase(clock);
  const [sql, victimSql] = [new SlowSqlStore(database, clock), new SlowSqlStore(database, clock)];
  database.statements.open("0".repeat(32));
  let counter = 0;
  let isAlive = true;
  const beat = () => victimSql.heartbeat({ registration: VICTIM, counter: ++counter, appliedIndex: 0, recovering: null, load });
  /** The victim's heartbeat loop. Each heartbeat is sent one second after the previous one completes. */
  const live = async () => {
    while (isAlive) {
      await beat().catch(() => {});
      await sleep(clock, BEAT_MS);
    }
  };
  /** Starts waiting for the heartbeat to stall. `verdict` is null until the wait ends. */
  const watch = (presence = undefined) => {
    const seen: { verdict: string | null } = { verdict: null };
    const signal = new AbortController().signal;
    const isOver = codeOf(() => awaitHeartbeatStall(victimEntry(), { sql, clock, log: silentLog, signal, presence }));
    void isOver.then((code) => {
      seen.verdict = code ?? "stalled";
    });
    return seen;
  };
  const die = () => {
    isAlive = false;
  };
  return { clock, sql, victimSql, beat, live, die, watch };
}

test("the predecessor is dead once its counter is unchanged for the timeout, and alive if it advances", async () => {
  const { clock, beat, watch } = makeHost();
  await beat();
  const stalled = watch();
  await clock.advance(LIMIT_MS - 500);
  expect(stalled.verdict).toBeNull();
  await clock.advance(1500);
  expect(stalled.verdict).toBe("stalled");
  const moved = watch();
  await clock.advance(LIMIT_MS - 500);
  await beat();
  await clock.advance(500);
  expect(moved.verdict).toBe("locked");
});

test("startup retries if another node ends the predecessor and removes its heartbeat", async () => {
  const { clock, sql, beat, watch } = makeHost();
  await beat();
  const ended = watch();
  await clock.advance(1000);
  await sql.removeHeartbeat(VICTIM);
  await clock.advance(1000);
  expect(ended.verdict).toBe("unavailable");
});

test("a consistently slow database delays the result but does not prevent it", async () => {
  for (const callMs of [700, 1300, 3000, 9000]) {
    const dead = makeHost();
    dead.sql.callMs = callMs;
    const verdict = dead.watch();
    await dead.clock.advance(LIMIT_MS + 20 * callMs);
    expect([callMs, verdict.verdict]).toEqual([callMs, "stalled"]);
    const living = makeHost();
    for (const sql of [living.sql, living.victimSql]) sql.callMs = callMs;
    void living.live();
    await living.clock.advance(20 * callMs);
    const found = living.watch();
    await living.clock.advance(LIMIT_MS + 20 * callMs);
    expect([callMs, found.verdict]).toEqual([callMs, "locked"]);
    living.die();
    await living.clock.advance(60_000);
  }
});

test("a database stall or host suspend longer than the timeout does not count as a stalled heartbeat", async () => {
  for (const kind of ["stall", "sleep"]) {
    const { clock, sql, victimSql, live, die, watch } = makeHost();
    void live();
    await clock.advance(BEAT_MS + 100);
    const seen = watch();
    await clock.advance(BEAT_MS - 200);
    if (kind === "sleep") clock.stall(3_600_000);
    sql.stalledUntilMs = clock.monotonicMs() + 2 * LIMIT_MS;
    // The live predecessor's call is the last to resume.
    victimSql.stalledUntilMs = sql.stalledUntilMs + 600;
    await clock.advance(4 * LIMIT_MS);
    expect([kind, seen.verdict]).toEqual([kind, "locked"]);
    die();
    await clock.advance(BEAT_MS);
  }
});

test("a read-only database gives no result, and a live predecessor is not replaced once writes resume", async () => {
  const { clock, sql, victimSql, live, die, watch } = makeHost();
  void live();
  await clock.advance(3 * BEAT_MS);
  const rejectWrites = (method: string) => (method === "readHeartbeats" ? null : "refuse");
  for (const each of [sql, victimSql]) each.faultOf = rejectWrites;
  for (let tries = 0; tries < 3; tries++) {
    const seen = watch();
    await clock.advance(2 * LIMIT_MS);
    expect(seen.verdict).toBe("unavailable");
  }
  for (const each of [sql, victimSql]) each.faultOf = () => null;
  const seen = watch();
  await clock.advance(2 * LIMIT_MS);
  expect(seen.verdict).toBe("locked");
  die();
  await clock.advance(BEAT_MS);
});

describe("a predecessor with fast failover", () => {
  const ANNOUNCED = '{"presence":42}';
  const FREE = { isHeld: async (key) => key !== 42 };

  test("is dead after a second if this process has its address and its presence is free", async () => {
    const { clock, beat, watch } = makeHost(ANNOUNCED);
    await beat();
    const seen = watch(FREE);
    await clock.advance(900);
    expect(seen.verdict).toBeNull();
    await clock.advance(400);
    expect(seen.verdict).toBe("stalled");
  });

  test.each([
    ["its presence is held", ANNOUNCED, { isHeld: async () => true }],
    ["its presence cannot be checked", ANNOUNCED, { isHeld: () => Promise.reject(new Error("the database is down")) }],
    ["this process has another address", ANNOUNCED, undefined],
    ["it has announced none", "{}", { isHeld: async () => false }],
  ])("gets the whole timeout if %s", async (_name, load, presence) => {
    const { clock, beat, watch } = makeHost(load);
    await beat();
    const seen = watch(presence);
    await clock.advance(LIMIT_MS - 500);
    expect(seen.verdict).toBeNull();
    await clock.advance(1500);
    expect(seen.verdict).toBe("stalled");
  });

  test("is not waited for once a peer has fenced it", async () => {
    const { clock, sql, beat, watch } = makeHost(ANNOUNCED);
    await beat();
    const seen = watch();
    await clock.advance(300);
    const fences = [{ victim: VICTIM, counter: 1 }];
    await sql.insertBatch({ rowId: "1".repeat(32), proposer: nodeName(2), batch: 1, payload: new Uint8Array(1), fences });
    await clock.advance(300);
    expect(seen.verdict).toBe("stalled");
  });
});
