/** The window of an id whose record says when its job was created. The model has the rule itself. */
import { expect, test } from "bun:test";
import { toJobRecord } from "../../../../../src/client/queue/sending/send-options.ts";
import { createdAtOf, toDeadLetter } from "../../../../../src/services/queues/definitions/record-headers.ts";
import { digestOf, JobIds, LATE_MS, UNENDED } from "../../../../../src/services/queues/state/deduplication/job-ids.ts";
import { takeChangesOf } from "../../table-changes.ts";

const DIGEST = digestOf(Uint8Array.of(1));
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
  const letter = toDeadLetter({ queue: "q", queueId: 1, source: "/q" }, { record: parent, segmentId: null }, 1, { error: "" });
  for (const { headers } of [toJobRecord(1, { headers: parent.headers }, 0), letter]) {
    expect(headers.map(({ name }) => name)).not.toContain("pico-created-at");
  }
});

test.each([
  [100, WINDOW_MS + LATE_MS - 1, false],
  [100, WINDOW_MS + LATE_MS, true],
  [null, WINDOW_MS - 1, false],
  [null, WINDOW_MS, true],
])("after an original created at %p, a job that comes %d ms late is new: %p, with or without a reload", (createdAtMs, lateMs, isNew) => {
  // The window counts from the send, or from an end at the same time.
  for (const [ended, unended] of [
    [{}, {}],
    [{ endedAtMs: 100 }, { endedAtMs: UNENDED }],
  ]) {
    const running = new JobIds();
    running.beginWindow({ digest: DIGEST, ...POSITION, timestampMs: 100, createdAtMs, ...ended }, WINDOW_MS);
    const reloaded = new JobIds();
    reloaded.apply(takeChangesOf(running));
    running.expireBefore(100 + lateMs - WINDOW_MS);
    const times = { timestampMs: 100 + lateMs, createdAtMs: 101, ...unended };
    for (const ids of [running, reloaded]) expect(ids.originalOf(DIGEST, times, WINDOW_MS) === undefined).toBe(isNew);
    running.expireBefore(101 + lateMs + LATE_MS);
    expect(running.windowOf(DIGEST)).toBeUndefined();
  }
});
