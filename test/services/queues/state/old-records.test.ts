/** A queue goes on from the records that earlier releases have stored. */
import { expect, test } from "bun:test";
import { formatReceipt } from "../../../../src/services/queues/definitions/receipt.ts";
import { digestOf } from "../../../../src/services/queues/state/deduplication/job-ids.ts";
import { QUEUE_RECORD_VERSION } from "../../../../src/services/queues/state/format/record-format.ts";
import { append, bodies } from "../../ownership/node-group.ts";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

test("the leases and ids of version 1, which lack their jobs' origins, stay valid, and the load finds those origins", async () => {
  await using cluster = new PayloadCluster();
  const before = await JobRequests.create(cluster);
  const refs = [await before.post({ id: "a" }), await before.post()];
  const { view } = before.node.core.metadata;
  const { streamId } = view.streamByName("/jobs");
  const queueId = view.streamByName("queue jobs").streamId;
  const nowMs = Math.floor(cluster.clock.nowMs());
  const stored = {
    version: 1,
    cursors: [[streamId, 2, null]],
    entries: [[streamId, 0, 2, 1, 1, 1, nowMs + HOUR_MS, nowMs, nowMs, 0, null]],
    ids: [[digestOf(Buffer.from("a")), nowMs]],
  };
  await append(before.node.core, "queue jobs", JSON.stringify(stored));

  const queue = await before.restart();
  const [first, second] = [0, 1].map((offset) => formatReceipt({ queueId, streamId, offset, leaseId: 1 }));
  expect(await queue.settle({ ack: [first], release: [second] })).toEqual([]);
  refs.push(await queue.post({ id: "a" }));
  await queue.ackAll();

  expect(await queue.fates(...refs)).toEqual(["succeeded", "succeeded", "duplicate"]);
  expect(await queue.job(refs[2])).not.toHaveProperty("duplicateOf");
  const versions = (await bodies(queue.node.core, "queue jobs")).map((body) => JSON.parse(body).version);
  expect(new Set(versions.slice(versions.indexOf(1) + 1))).toEqual(new Set([QUEUE_RECORD_VERSION]));
});
