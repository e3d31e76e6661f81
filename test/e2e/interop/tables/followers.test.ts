/**
 * A reader that follows a table's snapshots gets each appended value once, or an error. It never gets a null in the place of a value, and
 * misses no row. With `PICO_ALL_TABLE_READERS`, Spark's streaming read is judged beside PyIceberg's incremental scan.
 */
import { afterAll, afterEach, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { isRunning } from "../../../../src/metadata/state/table-export.ts";
import { type ErasureTestStage, startErasureStage } from "../../../services/export/erasure-stage.ts";
import { advanceUntil } from "../../../support/manual-clock.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";
import { type FollowedRow, type Follower, mirrorOf, startFollowers } from "./followers.ts";
import { READERS } from "./readers.ts";

setDefaultTimeout(900_000);
const SEQ = 2;
const HOUR_MS = 3_600_000;
const N = { name: "n", type: "long", autoWiden: true };
const M = { name: "m", type: "long" };
/** What the readers say when they cannot go on. Any other error is a fault of the table or of this test. */
const LOUD_ERRORS =
  /not a parent ancestor|Cannot process (overwrite|delete) snapshot|snapshot was expired or removed|Cannot find snapshot after|parentId\(\)" is null/;

/** The one that is `behind` has not read the last two files before the change. */
const FOLLOWERS = {
  pyiceberg: {
    current: { keepsRunning: false, skipsChanges: true },
    behind: { keepsRunning: false, skipsChanges: true },
  },
  spark: {
    current: { keepsRunning: false, skipsChanges: true },
    behind: { keepsRunning: false, skipsChanges: true },
    running: { keepsRunning: true, skipsChanges: true },
    strict: { keepsRunning: true, skipsChanges: false },
  },
};

interface Scene {
  readonly stage: ErasureTestStage;
  /** Adds a file with one row. Its key is `user-` and its offset. */
  add(n?: number): Promise<void>;
  /** Lets the followers that are not behind read. */
  poll(): Promise<void>;
}

interface Change {
  readonly name: string;
  run(scene: Scene): Promise<unknown>;
  /** The followers that end with an error. The others get every row. */
  readonly stops: Readonly<Record<keyof typeof FOLLOWERS, readonly string[]>>;
}

const NONE = { pyiceberg: [], spark: [] };
const ALL = { pyiceberg: Object.keys(FOLLOWERS.pyiceberg), spark: Object.keys(FOLLOWERS.spark) };
const BEHIND = { pyiceberg: ["behind"], spark: ["behind"] };

const CHANGES: readonly Change[] = [
  { name: "a merge", run: merge, stops: NONE },
  { name: "a new column", run: (scene) => changeColumns(scene, [N, M]), stops: ALL },
  { name: "a backfill of a column that was added without one", run: fillLater, stops: ALL },
  { name: "a widening", run: ({ add }) => add(19.99), stops: ALL },
  { name: "a new type", run: (scene) => changeColumns(scene, [{ name: "n", type: "double" }], { isBackfill: true }), stops: ALL },
  { name: "a dropped column", run: (scene) => changeColumns(scene, []), stops: ALL },
  { name: "an erasure without a row", run: ({ stage }) => stage.erase("nobody"), stops: NONE },
  { name: "an erasure of the oldest row", run: ({ stage }) => stage.erase("user-0"), stops: { ...ALL, pyiceberg: ["behind"] } },
  { name: "an erasure of the newest row", run: ({ stage }) => stage.erase("user-2"), stops: { ...ALL, pyiceberg: ["behind"] } },
  { name: "an expiry of rows", run: expireRows, stops: { pyiceberg: ["behind"], spark: ["behind", "strict"] } },
  { name: "a merge and a day without rows", run: (scene) => waitHours(scene, 4, 4, 4, 12), stops: BEHIND },
  { name: "a stop for longer than snapshots are kept", run: stopFollowing, stops: { ...ALL, spark: ["current", "behind"] } },
];

async function merge({ stage }: Scene): Promise<void> {
  await stage.skip(HOUR_MS);
  await advanceUntil(stage.clock, () => stage.core.tableCommitter.stats.mergedFileCount > 0, { stepMs: 1000 });
}

async function changeColumns(
  { stage }: Scene,
  columns: readonly object[],
  { isBackfill }: { readonly isBackfill?: true } = {},
): Promise<void> {
  await stage.setColumns(JSON.stringify(columns), isBackfill);
  await advanceUntil(stage.clock, () => !isRunning(stage.table().backfill), { stepMs: 1000 });
}

async function fillLater(scene: Scene): Promise<void> {
  await scene.stage.setColumns(JSON.stringify([N, M]), false);
  await scene.stage.flush();
  await changeColumns(scene, [N, M], { isBackfill: true });
}

async function waitHours({ stage, poll }: Scene, ...durations: readonly number[]): Promise<void> {
  for (const hours of durations) {
    await stage.skip(hours * HOUR_MS);
    await poll();
  }
}

async function expireRows(scene: Scene): Promise<void> {
  await waitHours(scene, 1, 2, 22);
  await scene.add();
  await scene.poll();
  await scene.stage.setRetentionDays(1);
  await scene.stage.clock.advance(5000);
  expect(await scene.stage.column(SEQ)).toEqual([3n]);
}

/** Only the queries that keep running see the table meanwhile. */
async function stopFollowing({ stage, add }: Scene): Promise<void> {
  for (let day = 0; day < 2; day++) {
    await add();
    await stage.skip(7 * HOUR_MS);
  }
}

describe.each(READERS.filter((reader) => reader === "pyiceberg" || reader === "spark"))("a follower in %s", (reader) => {
  let folder: Awaited<ReturnType<typeof makeTemporaryFolder>>;
  let followers: Awaited<ReturnType<typeof startFollowers>>;
  beforeAll(async () => {
    folder = await makeTemporaryFolder();
    followers = await startFollowers(reader, folder.path);
  }, 900_000);
  afterEach(() => followers.closeAll());
  afterAll(async () => {
    await followers.stop();
    await folder[Symbol.asyncDispose]();
  });

  test.each(CHANGES.map((change, index) => ({ ...change, index })))(
    "gets each value or an error through $name",
    async ({ run, stops, index }) => {
      const directory = join(folder.path, String(index));
      using stage = await startErasureStage({ root: `file://${directory}/files` });
      await stage.setColumns(JSON.stringify([N]));
      const mirror = mirrorOf(stage.store);
      const appended: FollowedRow[] = [];
      const states = Object.entries(FOLLOWERS[reader]).map(([name, kind]) => ({ name, kind, rows: [] as FollowedRow[], error: "" }));
      const pollEach = async (chosen: typeof states): Promise<void> => {
        await mirror();
        for (const state of chosen.filter(({ error }) => error === "")) {
          const follower: Follower = {
            startsWithScan: state.name === "resumed",
            ...state.kind,
            location: stage.table().directory.location,
            checkpoint: join(directory, state.name),
          };
          const result = await followers.poll(follower);
          if ("error" in result) state.error = result.error;
          else state.rows.push(...result.rows);
        }
      };
      const scene: Scene = {
        stage,
        async add(n = 10 * appended.length) {
          const seq = appended.length;
          appended.push({ seq, n, m: seq });
          await stage.addFile({ key: Buffer.from(`user-${seq}`), headers: [], body: Buffer.from(JSON.stringify({ n, m: seq })) });
          await pollEach(states.filter(({ kind }) => kind.keepsRunning));
        },
        poll: () => pollEach(states.filter(({ name }) => name !== "behind")),
      };
      await scene.add();
      await pollEach(states);
      await scene.add();
      await scene.add();
      await scene.poll();
      expect(states.map(({ error }) => error).join("")).toBe("");

      await run(scene);
      await scene.add();
      await pollEach(states);

      for (const { name, rows, error } of states) {
        rows.sort((left, right) => left.seq - right.seq);
        expect(error === "" ? appended : appended.slice(0, rows.length), name).toMatchObject(rows);
        if (error !== "") expect(error, name).toMatch(LOUD_ERRORS);
      }
      expect(states.filter(({ error }) => error !== "").map(({ name }) => name)).toEqual([...stops[reader]]);

      // This is how the docs say to go on. Spark may read the rows of its first snapshot twice.
      const resumed = { name: "resumed", kind: FOLLOWERS[reader].current, rows: [] as FollowedRow[], error: "" };
      states.splice(0, states.length, resumed);
      await scene.poll();
      await scene.add();
      await scene.poll();
      const distinct = [...new Map(resumed.rows.map((row) => [JSON.stringify(row), row])).values()];
      expect(resumed.error).toBe("");
      const offsets = await stage.column(SEQ);
      expect(appended.filter(({ seq }) => offsets.includes(BigInt(seq)))).toMatchObject(
        distinct.sort((left, right) => left.seq - right.seq),
      );
    },
  );
});
