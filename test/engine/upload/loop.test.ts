import { expect, test } from "bun:test";
import { CLOSES_PER_COMMIT_MAX } from "../../../src/engine/upload/limits.ts";
import { WAL_RETRY_MS_MAX } from "../../../src/engine/wal/limits.ts";
import type { WalStore } from "../../../src/engine/wal/wal-store.ts";
import { assert } from "../../../src/lib/assert.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { codeOf } from "../../support/code-of.ts";
import { watchCloses } from "../../support/commits.ts";
import { GatedWal } from "../../support/gated-wal.ts";
import { holdUpload } from "../../support/held-upload.ts";
import { ManualClock, settled } from "../../support/manual-clock.ts";
import { record, TestNode } from "../../support/test-node.ts";

const SELF = { nodeId: 1, nodeEpoch: 1 };

test("the WAL is trimmed up to what is committed, not before and not further", async () => {
  const node = await new TestNode({ settings: { segmentBytes: 1 } }).start(1);
  await node.create("/a");
  for (const body of ["0", "1", "2"]) await node.append("/a", body);
  const upload = holdUpload(node.store);
  const uploading = node.engine.uploadNow();
  await upload.begun;
  await node.append("/a", "3");
  await node.engine.trimmer.trimNow();
  expect(await node.wal.list(SELF, 0)).toEqual([1, 2, 3, 4]);
  upload.letGo();
  await uploading;
  await node.engine.trimmer.trimNow();
  expect(await node.wal.list(SELF, 0)).toEqual([4]);
  node.kill();
});

test("segments without entries count for an upload, which lets them go", async () => {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock, settings: { uploadSegments: 10 } }).start(1));
  for (let proofs = 0; proofs < 25; proofs++) await settled(node.engine.prove());
  await clock.advance(1000);
  expect(node.engine.committedNumber).toBe(20);
  await settled(node.engine.trimmer.trimNow());
  expect(await node.wal.list(SELF, 0)).toEqual([21, 22, 23, 24, 25]);
  node.kill();
});

test("no commit closes more streams than a turn of the event loop has time for, also behind an outage of the store", async () => {
  const node = await new TestNode().start(1);
  const closes = watchCloses(node.metadata);
  const upload = holdUpload(node.store);
  const create = (name: string) => node.create(name, { isClosed: true, records: [record("x")] });
  await Promise.all(Array.from({ length: 2 * CLOSES_PER_COMMIT_MAX + 1 }, (_, i) => create(`/${i}`)));
  // Nobody asks for it: so many are due.
  await upload.begun;
  upload.letGo();
  await node.engine.uploadNow();
  expect(closes).toEqual([CLOSES_PER_COMMIT_MAX, CLOSES_PER_COMMIT_MAX, 1]);
  expect([...node.metadata.view.streams()].every(({ isClosed }) => isClosed)).toBe(true);
  node.kill();
});

class GatedLocalWal extends GatedWal {
  override get kind(): "local" {
    return "local";
  }
}

test("what a full WAL on local disk does not take is uploaded, and acknowledged only once the WAL has it", async () => {
  const clock = new ManualClock();
  let wal: GatedLocalWal | undefined;
  const gate = (inner: WalStore) => {
    wal = new GatedLocalWal(inner);
    return wal;
  };
  const node = await settled(new TestNode({ clock, wal: gate }).start(1));
  assert(wal !== undefined, "a node has a WAL");
  await settled(node.create("/a"));
  await settled(node.append("/a", "0"));
  wal.failure = new PicoError("storage_full", "no space");
  let isAcknowledged = false;
  const append = node.append("/a", "1").then(() => {
    isAcknowledged = true;
  });
  const committed = () => node.metadata.view.registration(SELF)?.committedNumber;
  for (let turns = 0; turns < 5; turns++) await clock.advance(WAL_RETRY_MS_MAX);
  expect({ committed: committed(), isAcknowledged, own: node.engine.committedNumber }).toEqual({
    committed: 2,
    isAcknowledged: false,
    own: 0,
  });
  // Others may have shown it by now: here it is not "above the tail", which would send a reader back.
  expect(await codeOf(async () => node.streams.read({ name: "/a", from: 2, recordsMax: 0, bytesMax: 1000 }))).toBe("unavailable");
  // Which makes room.
  expect(await node.wal.list(SELF, 0)).toEqual([]);
  wal.failure = null;
  await clock.advance(WAL_RETRY_MS_MAX);
  await settled(append);
  expect(node.engine.committedNumber).toBe(2);
  node.kill();
});
