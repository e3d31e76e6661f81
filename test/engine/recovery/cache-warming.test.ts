import { expect, test } from "bun:test";
import { OBJECT_READS_MAX } from "../../../src/engine/read/limits.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { warmCache } from "../../../src/engine/recovery/cache-warming.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { create, entryOf, NodeGroup } from "../../services/ownership/node-group.ts";

const STREAM_IDS = Array.from({ length: 2 * OBJECT_READS_MAX + 1 }, (_, at) => at + 1);

/** Warms streams that have one record each and, unless `entry` is given, no longer exist. Returns the ids whose tail state was read. */
async function warm(onRead: (end: AbortController, streamId: number) => void, entry: StreamEntry | null = null): Promise<number[]> {
  const requested: number[] = [];
  const end = new AbortController();
  const engine = {
    committedTailState: async (streamId: number) => {
      requested.push(streamId);
      onRead(end, streamId);
      return emptyTailState(1);
    },
    read: () => {
      throw new InvariantError("a stream without readable records is not read");
    },
  };
  await warmCache({ clock: systemClock, view: { streamById: () => entry }, engine }, STREAM_IDS, end.signal);
  return requested;
}

test("each tail state is read once, and the records of a missing stream are skipped", async () => {
  expect(await warm(() => {})).toEqual(STREAM_IDS);
});

test("no further streams are read after the signal aborts", async () => {
  expect(await warm((end) => end.abort())).toHaveLength(OBJECT_READS_MAX);
});

test.each([{ isDeleted: true }, { startOffset: 1 }])("a stream with %j is skipped", async (changes) => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/s");
  expect(await warm(() => {}, { ...entryOf(node, "/s"), ...changes })).toEqual(STREAM_IDS);
});

test("no further streams are read after a read fails", async () => {
  const requested = await warm(() => {
    throw new PicoError("storage_failed", "the store is unreachable");
  });
  expect(requested).toHaveLength(OBJECT_READS_MAX);
});

test.each([new InvariantError("broken"), new TypeError("a mistake")])("%p is rethrown even if an earlier read fails", async (error) => {
  const warming = warm((_, streamId) => {
    throw streamId === 2 ? error : new PicoError("storage_failed", "the store is unreachable");
  });
  await expect(warming).rejects.toBe(error);
});
