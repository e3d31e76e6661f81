/** The window of an id whose record says when its job was created. The model has the rule itself. */
import { expect, test } from "bun:test";
import { toMessageRecord } from "../../../src/client/queue/sending/send-options.ts";
import { createdAtOf, toDeadLetter } from "../../../src/services/queues/message-format.ts";
import { digestOf, LATE_MS, MessageIds } from "../../../src/services/queues/state/message-ids.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";
import { JobRequests } from "./job-requests.ts";
import { bodiesOf } from "./queue-requests.ts";

const ID = Uint8Array.of(1);
const POSITION = { segmentId: 0, offset: 0 };
const WINDOW_MS = 2000;

function recordWith(...headers: [string, string][]) {
  return {
    key: null,
    body: null,
    offset: 0,
    timestampMs: 5000,
    headers: headers.map(([name, value]) => ({ name, value: Buffer.from(value) })),
  };
}

test.each([
  ["4000", 4000],
  ["-4000", -4000],
  ["6000", 5000],
  ["soon", null],
  ["", null],
])("the time %j in a record that was appended at 5000 counts as %p", (text, expected) => {
  expect(createdAtOf(recordWith(["pico-message-id", "a"], ["pico-created-at", text]))).toBe(expected);
});

test("a job that gets the headers of another does not inherit its time", () => {
  const parent = recordWith(["pico-message-id", "a"], ["pico-created-at", "1"]);
  const withOwnId = recordWith(["pico-message-id", "a"], ["pico-created-at", "1"], ["pico-message-id", "b"]);
  expect(createdAtOf(withOwnId)).toBeNull();
  const letter = toDeadLetter({ queue: "q", queueId: 1, source: "/q" }, { record: parent, segmentId: null }, 1, "");
  for (const { headers } of [toMessageRecord(1, { headers: parent.headers }, 0), letter]) {
    expect(headers.map(({ name }) => name)).not.toContain("pico-created-at");
  }
});

test.each([
  [100, WINDOW_MS + LATE_MS - 1, false],
  [100, WINDOW_MS + LATE_MS, true],
  [null, WINDOW_MS - 1, false],
  [null, WINDOW_MS, true],
])("after a holder created at %p, a job that comes %d ms late is new: %p, with or without a reload", (createdAtMs, lateMs, isNew) => {
  const running = new MessageIds();
  running.admit(ID, { timestampMs: 100, createdAtMs }, WINDOW_MS, POSITION);
  const reloaded = new MessageIds();
  for (const row of running.takeAdded()) reloaded.put(row);
  running.expireBefore(100 + lateMs - WINDOW_MS);
  for (const ids of [running, reloaded]) expect(ids.admit(ID, { timestampMs: 100 + lateMs, createdAtMs: 101 }, WINDOW_MS)).toBe(isNew);
  running.expireBefore(101 + lateMs + LATE_MS);
  expect(running.timesOf(digestOf(ID))).toBeNull();
});

test("the time is ignored while a node is live that could not read it in the queue's records", async () => {
  await using cluster = new PayloadCluster();
  await cluster.start(2, 11);
  const queue = await JobRequests.create(cluster);
  const deliverPair = async (id: string) => {
    for (const body of ["0", "900000"]) {
      const headers = [
        { name: "pico-message-id", value: id },
        { name: "pico-created-at", value: body },
      ];
      await queue.post({ body, headers });
    }
    return bodiesOf(await queue.receive());
  };
  expect(await deliverPair("a")).toEqual(["0"]);
  await cluster.start(2);
  expect(await deliverPair("b")).toEqual(["0", "900000"]);
});
