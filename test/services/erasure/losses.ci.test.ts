/** After an accepted loss, a stream assigns offsets again that an erasure has covered. */
import { expect, spyOn, test } from "bun:test";
import { runningTargetsOf } from "../../../src/metadata/state/erasure-requests.ts";
import { REACTION_MS } from "../../node/ops/restore/accidents/damage.ts";
import { CLUSTER_ID, World } from "../../node/ops/restore/accidents/world.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { advanceUntil } from "../../support/manual-clock.ts";
import { create, entryOf, propose } from "../ownership/node-group.ts";
import { contents, put, upload } from "../streams/cleaning/compacted-stream.ts";
import { erase, erasureOf, statusOf } from "./stored-bytes.ts";

async function startWithUpload(world) {
  const cluster = world.cluster("original");
  const node = await cluster.start();
  await create(node, "/s");
  await put(node, "ann=old bob=b", "/s");
  await upload(node);
  return { cluster, node };
}

/** Starts an erasure that covers two records in the WAL, loses that WAL, and starts a node whose eraser has not run yet. */
async function loseWalDuringErasure(world, beforeLoss = async () => {}) {
  const { cluster, node } = await startWithUpload(world);
  await node.eraser.loop.stop();
  await put(node, "ann=lost ann=lost", "/s");
  await erase(node, "/s", "ann");
  await beforeLoss(node);
  await world.clock.advance(1500);
  node.abandon();
  await cluster.wal.delete(await cluster.wal.keys(`${CLUSTER_ID}/wal/`));
  await world.clock.advance(REACTION_MS);

  const next = await cluster.open(1, { acceptsMissing: true });
  const start = spyOn(next.eraser.loop, "start").mockImplementation(() => {});
  await world.finish(next.start(NO_ADDRESSES));
  start.mockRestore();
  return next;
}

test("a running erasure spares the new records at lost offsets", async () => {
  await using world = await World.create();
  const node = await loseWalDuringErasure(world);
  await put(node, "ann=new", "/s");
  expect(runningTargetsOf(entryOf(node, "/s"))[0].ends[0].endOffset).toBe(4);
  node.eraser.loop.start();
  await advanceUntil(world.clock, () => statusOf(node, "/s").milestone === "unreadable");
  expect(await contents(node, "/s")).toBe("1:bob=b 2:ann=new");
});

test("a request that was waiting spares them too", async () => {
  await using world = await World.create();
  const node = await loseWalDuringErasure(world, (first) => erase(first, "/s", "bob"));
  await put(node, "bob=new", "/s");
  node.eraser.loop.start();
  await advanceUntil(world.clock, () => statusOf(node, "/s").milestone === "unreadable");
  expect(await contents(node, "/s")).toBe("2:bob=new");
});

test("new records below a stream's mark are readable before they are uploaded", async () => {
  await using world = await World.create();
  const node = await loseWalDuringErasure(world, (first) => {
    const name = { scopeId: entryOf(first, "/s").streamId, erasureId: erasureOf(first, "/s").id };
    return propose(first, { type: "finish_erasure_stage", ...name, stage: "records" });
  });
  await put(node, "bob=new", "/s");
  expect(entryOf(node, "/s").erased.endOffset).toBe(4);
  expect(await contents(node, "/s")).toEndWith(" 2:bob=new");
});
