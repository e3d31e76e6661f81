import { expect, test } from "bun:test";
import { DurableStreamsClient } from "../../../src/client/index.ts";
import { MIB } from "../../../src/lib/units.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Reads a response of eight chunks that arrive 40 s apart. The timeout is 65 s. */
function readSlowly(chunkBytes: number) {
  const clock = new ManualClock();
  const fetch = async (_url: string, { signal }: RequestInit) => {
    let chunks = 8;
    const pull = async (controller: ReadableStreamDefaultController) => {
      if (chunks-- === 0) return controller.close();
      await clock.advance(40_000);
      signal?.throwIfAborted();
      controller.enqueue(new Uint8Array(chunkBytes));
    };
    return new Response(new ReadableStream({ pull }, { highWaterMark: 0 }), { headers: { "stream-next-offset": "8" } });
  };
  return new DurableStreamsClient({ url: "http://127.0.0.1:1", seams: { clock, fetch }, retry: { attemptsMax: 1 } }).stream("/s").read();
}

test("a large page on a slow link does not time out", async () => {
  expect((await readSlowly(MIB)).bytes.length).toBe(8 * MIB);
});

test("a response that only trickles times out", async () => {
  await expect(readSlowly(1)).rejects.toThrow("timed out");
});
