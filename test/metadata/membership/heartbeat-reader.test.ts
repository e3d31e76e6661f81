import { expect, test } from "bun:test";
import { HeartbeatReader } from "../../../src/metadata/membership/heartbeat-reader.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { nodeName } from "../state-fixture.ts";

const VICTIM = nodeName(1);

/** The victim's counter 7 is first seen at 100 ms, and it is now 400 ms. */
async function setUp(load = '{"presence":42}') {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  const row = { registration: VICTIM, counter: 7, appliedIndex: 0, recovering: null, load, isMarked: false };
  const database = { rows: [row], isDown: false, readMs: 0 };
  const readHeartbeats = async () => {
    if (database.isDown) throw new Error("the database is down");
    clock.stall(database.readMs);
    return structuredClone(database.rows);
  };
  const reader = new HeartbeatReader({ readHeartbeats }, clock);
  await clock.advance(100);
  await reader.readHeartbeats();
  await clock.advance(250);
  await reader.readHeartbeats();
  await clock.advance(50);
  const silentSince = async () => {
    const sinceMs = await reader.silentSinceMs(VICTIM);
    return sinceMs === null ? null : sinceMs - startMs;
  };
  return { clock, row, database, reader, silentSince };
}

test("a fenced node has been silent since its final counter was first seen", async () => {
  const { row, silentSince } = await setUp();
  row.isMarked = true;
  expect(await silentSince()).toBe(100);
});

test("a final counter that is new counts from the end of the read that shows it", async () => {
  const { row, database, silentSince } = await setUp();
  Object.assign(row, { counter: 8, isMarked: true });
  database.readMs = 700;
  expect(await silentSince()).toBe(1100);
});

test("after a failed read the same counter counts as new", async () => {
  const { clock, row, database, reader, silentSince } = await setUp();
  database.isDown = true;
  await expect(reader.readHeartbeats()).rejects.toThrow("down");
  await clock.advance(3000);
  database.isDown = false;
  row.isMarked = true;
  expect(await silentSince()).toBe(3400);
});

test("the counter is not final until a fence has marked the row", async () => {
  const { silentSince } = await setUp();
  expect(await silentSince()).toBeNull();
});

test.each(["{}", '{"presence":"42"}'])("a node whose heartbeat is %s has promised nothing", async (load) => {
  const { row, silentSince } = await setUp(load);
  row.isMarked = true;
  expect(await silentSince()).toBeNull();
});

test("nothing is known about a node without a heartbeat row", async () => {
  const { database, silentSince } = await setUp();
  database.rows = [];
  expect(await silentSince()).toBeNull();
});
