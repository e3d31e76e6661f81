import { expect, test } from "bun:test";
import type { SqlStore } from "../../../src/io/sql/sql-store.ts";
import { LOG_KEEP_MS, LOG_ROWS_MAX, LogTruncation } from "../../../src/metadata/log/truncation.ts";
import type { LiveNodes } from "../../../src/metadata/state/live-nodes.ts";

const APPLIED = 150_000;

/** Returns the index and minimum age passed to `truncateLog`. */
async function truncation(storedIndex: number, head: number): Promise<readonly [number, number] | null> {
  let requested: readonly [number, number] | null = null;
  const store = {
    readHeartbeats: async () => [],
    truncateLog: async (upTo: number, olderThanMs: number) => {
      requested = [upTo, olderThanMs];
      return 0;
    },
  } as unknown as SqlStore;
  await new LogTruncation({ store, nodes: { appliedByAll: () => APPLIED } as unknown as LiveNodes }).truncate(storedIndex, {
    first: 1,
    head,
  });
  return requested;
}

test("rows that a live node has not applied are retained up to the row cap, and then only the newer half is", async () => {
  expect(await truncation(LOG_ROWS_MAX - 10, LOG_ROWS_MAX)).toEqual([APPLIED, LOG_KEEP_MS]);
  expect(await truncation(LOG_ROWS_MAX, LOG_ROWS_MAX + 1)).toEqual([LOG_ROWS_MAX / 2 + 1, 0]);
  expect(await truncation(100, LOG_ROWS_MAX + 1)).toEqual([99, 0]);
});
