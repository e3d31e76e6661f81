import { expect, test } from "bun:test";
import { OBJECT_READS_MAX } from "../../../src/engine/read/limits.ts";
import { emptyTailState } from "../../../src/engine/records/tail-state-format.ts";
import { warmCache } from "../../../src/engine/recovery/cache-warming.ts";
import { InvariantError } from "../../../src/lib/assert.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { StreamEntry } from "../../../src/metadata/state/entries.ts";
import { create, entryOf, NodeGroup } from "../../ownership/node-group.ts";

const STREAM_IDS = Array.from({ length: 2 * OBJECT_READS_MAX + 1 }, (_, at) => at + 1);

/** Of streams that have a record each and are gone since, unless `entry` says otherwise; returns those whose tail state was asked for. */
async function warm(onAsked: (end: AbortController, streamId: number) => void, entry: StreamEntry | null = null): Promise<number[]> {
  const asked: number[] = [];
  const end = new AbortController();
  const engine = {
    committedTailState: async (streamId: number) => {
      asked.push(streamId);
      onAsked(end, streamId);
      return emptyTailState(1);
    },
    read: () => {
      throw new InvariantError("a stream without records to show is not read");
    },
  };
  await warmCache({ clock: systemClock, view: { streamById: () => entry }, engine }, STREAM_IDS, end.signal);
  return asked;
}

test("each stream is asked for once, and one that is gone is passed over", async () => {
  expect(await warm(() => {})).toEqual(STREAM_IDS);
});

test("behind the end of the recovery no more streams are begun", async () => {
  expect(await warm((end) => end.abort())).toHaveLength(OBJECT_READS_MAX);
});

test.each([{ isDeleted: true }, { startOffset: 1 }])("a stream with %j is passed over", async (changes) => {
  using group = new NodeGroup();
  const node = await group.start(1);
  await create(node, "/s");
  expect(await warm(() => {}, { ...entryOf(node, "/s"), ...changes })).toEqual(STREAM_IDS);
});

test("behind a read that fails no more streams are begun", async () => {
  const asked = await warm(() => {
    throw new PicoError("storage_failed", "no way to the store");
  });
  expect(asked).toHaveLength(OBJECT_READS_MAX);
});

test.each([new InvariantError("broken"), new TypeError("a mistake")])("%p is passed on, also behind a read that fails", async (error) => {
  const warming = warm((_, streamId) => {
    throw streamId === 2 ? error : new PicoError("storage_failed", "no way to the store");
  });
  await expect(warming).rejects.toBe(error);
});
