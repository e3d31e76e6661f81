/** How often a group's member reads units that always have new records. */
import { expect, test } from "bun:test";
import { pause } from "../../src/client/core/environment.ts";
import { Fetcher, type UnitPage } from "../../src/client/group/fetcher.ts";
import type { HeldUnit } from "../../src/client/group/held-unit.ts";
import type { ConsumerSettings } from "../../src/client/group/options.ts";
import { Transport } from "../../src/client/http/transport.ts";
import { picoError } from "../../src/client/pico/errors.ts";
import { ManualClock } from "../support/manual-clock.ts";

const READ_MS = 4;

test.each([
  ["a busy member pauses at the tail", 9, 1000, true, 10],
  ["a backlog is read without pauses", 9, 1000, false, 100],
  ["a single unit is read without pauses", 1, 1000, true, 100],
  ["light traffic is read without pauses", 9, 1, true, 100],
])("%s", async (_, unitCount, recordCount, isUpToDate, readsPerUnit) => {
  const clock = new ManualClock();
  let readCount = 0;
  const read = async (): Promise<UnitPage<null>> => {
    await pause(clock, READ_MS, undefined);
    readCount += 1;
    return { records: Array(recordCount).fill(null), next: readCount, isUpToDate, isEnd: false };
  };
  const fetcher: Fetcher<null> = new Fetcher(
    {
      transport: new Transport({ url: "http://a.test", seams: { clock } }, picoError),
      openUnit: () => ({ readPage: read, longPoll: read }),
      onPage: () => void fetcher.take(),
      onDone: () => {},
      onFailure: (error) => expect.unreachable(String(error)),
    },
    { readsMax: 16, live: "long-poll" } as ConsumerSettings,
  );
  for (let segment = 0; segment < unitCount; segment++) fetcher.start({ name: "/t", segment, position: 0, skipped: 0 } as HeldUnit);
  for (let step = 0; step < 100; step++) await clock.advance(READ_MS);
  fetcher.stopAll();
  expect(Math.abs(readCount / unitCount - readsPerUnit)).toBeLessThanOrEqual(1);
});
