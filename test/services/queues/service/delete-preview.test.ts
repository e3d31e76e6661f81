import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

test("the outputs are deleted with the source, and also if that is gone already", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  expect(await queue.call("GET", "/deletion")).toMatchObject({ deletesSource: true, deletesOutputs: true });
  await cluster.during(queue.node.core.cluster.delete(queue.source));
  expect(await queue.call("GET", "/deletion")).toMatchObject({ deletesSource: false, deletesOutputs: true });
});
