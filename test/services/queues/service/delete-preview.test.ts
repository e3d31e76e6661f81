import { expect, test } from "bun:test";
import { FLOOR_VERSION } from "../../../../src/metadata/commands/floor.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

test("the outputs are deleted with the source, and also if that is gone already", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  expect(await queue.call("GET", "/deletion")).toMatchObject({ deletesSource: true, deletesOutputs: true });
  await cluster.during(queue.node.core.cluster.delete(queue.source));
  expect(await queue.call("GET", "/deletion")).toMatchObject({ deletesSource: false, deletesOutputs: true });
});

test("the preview names the older node that coordinates the queue", async () => {
  await using cluster = new PayloadCluster();
  const older = new JobRequests(cluster, await cluster.start(2, FLOOR_VERSION));
  await older.call("PUT", "", {});
  const { core } = await cluster.start();
  await expect(cluster.during(core.queues.previewDelete(older.name))).rejects.toThrow("cannot be used yet: node 2 runs an older version");
});
