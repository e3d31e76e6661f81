import { expect, test } from "bun:test";
import { warmCache } from "../../src/engine/cache-warming.ts";
import { emptyTailState } from "../../src/engine/tail-state-format.ts";
import { InvariantError } from "../../src/lib/assert.ts";
import { systemClock } from "../../src/lib/clock.ts";
import { OBJECT_READS_MAX } from "../../src/lib/limits.ts";

const STREAM_IDS = Array.from({ length: 2 * OBJECT_READS_MAX + 1 }, (_, at) => at + 1);

/** Of streams that have a record each and are gone since; returns those whose tail state was asked for. */
async function warm(onAsked: (end: AbortController) => void): Promise<number[]> {
  const asked: number[] = [];
  const end = new AbortController();
  const engine = {
    committedTailState: async (streamId: number) => {
      asked.push(streamId);
      onAsked(end);
      return emptyTailState(1);
    },
    read: () => {
      throw new InvariantError("a stream that is gone is not read");
    },
  };
  await warmCache({ clock: systemClock, view: { streamById: () => null }, engine }, STREAM_IDS, end.signal);
  return asked;
}

test("each stream is asked for once, and one that is gone is passed over", async () => {
  expect(await warm(() => {})).toEqual(STREAM_IDS);
});

test("behind the end of the recovery no more streams are begun", async () => {
  expect(await warm((end) => end.abort())).toHaveLength(OBJECT_READS_MAX);
});

test("a broken invariant is passed on", async () => {
  const warming = warm(() => {
    throw new InvariantError("broken");
  });
  await expect(warming).rejects.toBeInstanceOf(InvariantError);
});
