import { expect, test } from "bun:test";
import { StateLog } from "../../../src/services/coordination/state-log.ts";
import type { GroupRecord } from "../../../src/services/groups/core/record-format.ts";
import { codeOf } from "../../support/code-of.ts";
import { gate } from "../../support/gated-wal.ts";
import { silentLog } from "../../support/silent-log.ts";
import { TestNode } from "../../support/test-node.ts";

const NAME = "group g";

function commitOf(position: number): GroupRecord {
  return { offsets: [[1, position, null]] };
}

test("a log that was opened while its predecessor had a write in flight stores nothing", async () => {
  const { wal, gated } = gate();
  const node = await new TestNode({ wal }).start(1);
  await node.create(NAME);
  const open = (apply: (record: GroupRecord) => void = () => {}) =>
    StateLog.open({ streams: node.streams, log: silentLog }, NAME, 1, apply);
  const previous = await open();
  gated().hold();
  previous.write(commitOf(10));
  const next = await open();
  // The second record expects the tail that the predecessor's record has made.
  next.write(commitOf(1));
  next.write(commitOf(2));
  gated().release();
  await previous.whenDurable();
  expect(await codeOf(() => next.whenDurable())).toBe("unavailable");

  // An append is acknowledged after all earlier ones.
  await node.append(NAME, JSON.stringify({ version: 1 }));
  const stored: GroupRecord[] = [];
  await open((record) => stored.push(record));
  expect(stored).toEqual([commitOf(10), {}]);
  node.kill();
});
