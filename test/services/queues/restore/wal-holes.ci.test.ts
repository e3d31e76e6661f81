/** After a start with `--accept-missing`, a queue's hidden stream may lack any of its records. */

import { expect, test } from "bun:test";
import { queueStreamType } from "../../../../src/domain/queue-stream-type.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { textHeader } from "../../../../src/services/queues/definitions/record-headers.ts";
import { STATE_STREAM } from "../../../../src/services/streams/stream-service.ts";
import { settled } from "../../../support/manual-clock.ts";
import { bodies, create, NodeGroup } from "../../ownership/node-group.ts";

const NEVER = new AbortController().signal;

async function receive({ queues }: NodeCore, queue: string) {
  return (await settled(queues.receive(queue, { max: 10, waitMs: 0, leaseMs: null }, NEVER))).messages;
}

async function storeQueue({ streams }: NodeCore, queue: string, stored: readonly string[]): Promise<void> {
  const records = stored.map((body) => ({ key: null, headers: [], body: Buffer.from(body) }));
  await settled(streams.create({ ...STATE_STREAM, name: `queue ${queue}`, contentType: queueStreamType("/jobs"), records }));
}

test.each([
  ["all its records", []],
  ["only its first record", ['{"version":1,"totals":{"dead":0,"lost":1,"lastBatch":0}}']],
])("a queue that has lost %s says so, and can be deleted and created again with its messages", async (_, stored) => {
  using nodes = new NodeGroup();
  const node = await nodes.startReachable(1);
  const other = await nodes.startReachable(2, { slots: 0 });
  await nodes.clock.advance(2000);
  await create(node, "/jobs", ["kept"]);
  await storeQueue(node, "jobs", stored);
  await nodes.clock.advance(2000);

  const error = { code: "corrupt", message: expect.stringMatching(/settings of queue "jobs".*delete the queue/) };
  await expect(receive(node, "jobs")).rejects.toMatchObject(error);
  await expect(settled(other.queues.create("jobs", {}))).rejects.toMatchObject(error);

  await settled(other.queues.delete("jobs"));
  await settled(node.queues.create("jobs", { source: "/jobs" }));
  expect(await receive(node, "jobs")).toHaveLength(1);
});

test("a queue goes on after the loss of any run of its later records", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  const { queues } = node;
  const send = (key: string, headers: Record<string, string> = {}) => {
    const record = { key: Buffer.from(key), headers: Object.entries(headers).map(([name, text]) => textHeader(name, text)) };
    return settled(queues.send("jobs", [{ ...record, body: Buffer.from(key) }]));
  };
  const receipts = async () => (await receive(node, "jobs")).map(({ receipt }) => ({ receipt }));
  await settled(queues.create("jobs", { ordered: true, trim: false }));
  await settled(
    queues.putSchedule("jobs", { name: "hourly", timing: { everyMs: 3_600_000 }, record: { key: null, headers: [], body: null } }),
  );
  for (const key of ["a", "a", "a", "b"]) await send(key, { "pico-unique": key === "b" ? key : crypto.randomUUID() });
  await settled(queues.settle("jobs", { ack: (await receipts()).map(({ receipt }) => receipt) }));
  await send("c", { "pico-message-id": "c", "pico-output": "true" });
  await settled(queues.settle("jobs", { retry: (await receipts()).map((each) => ({ ...each, delayMs: 0, error: "again" })) }));
  await settled(queues.settle("jobs", { reject: await receipts() }));
  await settled(queues.redrive("jobs"));
  await receipts();
  const stored = await bodies(node, "queue jobs");
  expect(stored.length).toBeGreaterThan(8);

  for (let from = 1; from < stored.length; from++) {
    for (let to = from + 1; to <= stored.length; to++) {
      const queue = `copy-${from}-${to}`;
      await storeQueue(node, queue, stored.toSpliced(from, to - from));
      const messages = await receive(node, queue);
      expect(await settled(queues.settle(queue, { ack: messages.map(({ receipt }) => receipt) }))).toEqual([]);
      expect(await settled(queues.describe(queue))).toMatchObject({ stalled: null });
    }
  }
  await nodes.clock.advance(60_000);
  expect(await settled(queues.describe("copy-1-2"))).toMatchObject({ leased: 0 });
});

test("a leased job is not delivered again if the move of the cursor past it is lost", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/jobs", ["a"]);
  await settled(node.queues.create("jobs", { source: "/jobs" }));
  const [{ receipt }] = await receive(node, "jobs");
  await settled(node.queues.settle("jobs", { extend: [{ receipt, leaseMs: 10_000 }] }));
  const stored = await bodies(node, "queue jobs");
  await storeQueue(node, "copy", [stored[0], stored.at(-1)]);

  expect(await receive(node, "copy")).toEqual([]);
  await nodes.clock.advance(11_000);
  expect(await receive(node, "copy")).toMatchObject([{ attempt: 2 }]);
});
