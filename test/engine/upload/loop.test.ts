import { expect, test } from "bun:test";
import { CLOSES_PER_COMMIT_MAX } from "../../../src/engine/upload/loop.ts";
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

test("the WAL is trimmed exactly up to the committed position, and only after the commit", async () => {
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

test("empty segments count toward the upload trigger and are then trimmed", async () => {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock, settings: { uploadSegments: 10 } }).start(1));
  for (let checks = 0; checks < 25; checks++) await settled(node.engine.verifyNotFenced());
  await clock.advance(1000);
  expect(node.engine.committedNumber).toBe(20);
  await settled(node.engine.trimmer.trimNow());
  expect(await node.wal.list(SELF, 0)).toEqual([21, 22, 23, 24, 25]);
  node.kill();
});

test("no commit closes more than CLOSES_PER_COMMIT_MAX streams, even after a store outage", async () => {
  const node = await new TestNode().start(1);
  const closes = watchCloses(node.metadata);
  const upload = holdUpload(node.store);
  const create = (name: string) => node.create(name, { isClosed: true, records: [record("x")] });
  await Promise.all(Array.from({ length: 2 * CLOSES_PER_COMMIT_MAX + 1 }, (_, i) => create(`/${i}`)));
  // The number of closes alone triggers the upload.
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

test("a segment that a full local WAL cannot store is uploaded, but acknowledged only once the WAL has it", async () => {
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
  // Another node may have served this record already, so the error must not be "above the tail", which would rewind a reader.
  expect(await codeOf(async () => node.streams.read({ name: "/a", from: 2, recordsMax: 0, bytesMax: 1000 }))).toBe("unavailable");
  // The upload lets the WAL be trimmed, which frees space.
  expect(await node.wal.list(SELF, 0)).toEqual([]);
  wal.failure = null;
  await clock.advance(WAL_RETRY_MS_MAX);
  await settled(append);
  expect(node.engine.committedNumber).toBe(2);
  node.kill();
});

test("appends during an upload start the next one only once they reach the threshold themselves", async () => {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock, settings: { uploadBytes: 1000 } }).start(1));
  await settled(node.create("/a"));
  const upload = holdUpload(node.store);
  await settled(node.append("/a", "x".repeat(1000)));
  await settled(upload.begun);
  await settled(node.append("/a", "small"));
  upload.letGo();
  await clock.advance(5000);
  expect(node.uploader.stats.uploadCount).toBe(1);
  await settled(node.append("/a", "x".repeat(1000)));
  await clock.advance(5000);
  expect([node.uploader.stats.uploadCount, node.engine.backlogBytes]).toEqual([2, 0]);
  node.kill();
});
