/** When a queue's source is thinned, and what that costs. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { FINISHED, nextPass, runJobs, SLEEP_MS, sendSleeper, startWithSleeper, statsOf, storedOffsets } from "./stage.ts";

test("sleepers keep only themselves and the last record, and run under their references", async () => {
  await using cluster = new PayloadCluster();
  const { queue, ref } = await startWithSleeper(cluster);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED]);

  const second = await sendSleeper(queue);
  await runJobs(queue);
  await nextPass(queue);
  expect(await storedOffsets(queue)).toEqual([0, FINISHED + 1, 2 * FINISHED + 1]);
  expect(statsOf(queue)).toMatchObject({ passCount: 2, removedRecords: 2 * FINISHED - 1, failureCount: 0 });

  await cluster.skip(SLEEP_MS);
  const restarted = await queue.restart();
  expect(await restarted.receive()).toMatchObject([
    { ref, body: "sleeper" },
    { ref: second, body: "sleeper" },
  ]);
});
