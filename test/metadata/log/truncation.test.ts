import { expect, test } from "bun:test";
import { LOG_KEEP_MS, LOG_ROWS_MAX, LogTruncation } from "../../../src/metadata/log/truncation.ts";
import type { LiveNodes } from "../../../src/metadata/state/live-nodes.ts";
import type { SqlStore } from "../../../src/sql/sql-store.ts";

const APPLIED = 150_000;

/** What is asked of the database: up to which index, and of which age. */
async function truncation(storedIndex: number, head: number): Promise<readonly [number, number] | null> {
  let asked: readonly [number, number] | null = null;
  const store = {
    readHeartbeats: async () => [],
    truncateLog: async (upTo: number, olderThanMs: number) => {
      asked = [upTo, olderThanMs];
      return 0;
    },
  } as unknown as SqlStore;
  await new LogTruncation({ store, nodes: { appliedByAll: () => APPLIED } as unknown as LiveNodes }).truncate(storedIndex, {
    first: 1,
    head,
  });
  return asked;
}

test("what a live node has not applied stays, until there are too many rows; then the newer half stays", async () => {
  expect(await truncation(LOG_ROWS_MAX - 10, LOG_ROWS_MAX)).toEqual([APPLIED, LOG_KEEP_MS]);
  expect(await truncation(LOG_ROWS_MAX, LOG_ROWS_MAX + 1)).toEqual([LOG_ROWS_MAX / 2 + 1, 0]);
  expect(await truncation(100, LOG_ROWS_MAX + 1)).toEqual([99, 0]);
});
