/** What a queue remembers of the jobs that did not succeed. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../payloads/payload-cluster.ts";
import { JobRequests } from "./job-requests.ts";

test("each outcome keeps its own latest jobs, and the list merges them in order", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { historyMax: 2 });
  const cancelled = await queue.post();
  await queue.cancel(cancelled);
  const later = [];
  for (const id of ["a", "a", "b", "b", "c", "c"]) {
    later.push(await queue.post({ id }));
    await queue.ackAll();
  }
  const check = async (each) => {
    expect(await each.fates(cancelled, ...later)).toEqual([
      "cancelled",
      "done",
      "done",
      "succeeded",
      "duplicate",
      "succeeded",
      "duplicate",
    ]);
    expect(await each.history(2)).toEqual([cancelled, ...later.slice(2)].reverse());
  };
  await check(queue);
  await check(await queue.restart());
});
