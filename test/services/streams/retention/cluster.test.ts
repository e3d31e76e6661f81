import { expect, test } from "bun:test";
import type { Retention } from "../../../../src/metadata/commands/retention.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { settled } from "../../../support/manual-clock.ts";
import { record } from "../../../support/test-node.ts";
import { append, bodies, entryOf, NodeGroup, ownerOf, startTransfer } from "../../ownership/node-group.ts";

const TEN_SECONDS: Retention = { ms: 10_000, bytes: null };

function createWith(node: NodeCore, name: string, retention: Retention) {
  const request = { name, contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, fork: null };
  return settled(node.streams.create({ ...request, retention, records: [record("a"), record("b")] }));
}

async function stop(group: NodeGroup, node: NodeCore): Promise<void> {
  let isStopped = false;
  const stopping = node.stop().finally(() => {
    isStopped = true;
  });
  await group.until("the node has stopped", () => isStopped);
  await stopping;
}

test("a stream that has no owner after a graceful stop is trimmed without getting one", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  await createWith(first, "/a", TEN_SECONDS);
  await stop(group, first);
  const second = await group.start(1);
  await group.until("the stream is trimmed", () => entryOf(second, "/a").startOffset === 2);
  expect(ownerOf(second, "/a")).toBeNull();
  expect(await append(second, "/a", "c")).toMatchObject({ startOffset: 2 });
});

test("the lease holder trims the streams that a stopping peer leaves", async () => {
  using group = new NodeGroup();
  const [holder, peer] = [await group.start(1), await group.start(2)];
  await createWith(peer, "/a", TEN_SECONDS);
  await stop(group, peer);
  await group.until("the stream is trimmed", () => holder.metadata.view.streamByName("/a")?.startOffset === 2);
  expect(holder.streams.retentionStats.trimCount).toBe(1);
});

test("the new owner trims a stream after a transfer, and again after a failover", async () => {
  using group = new NodeGroup();
  const [first, second] = [await group.start(1), await group.start(2)];
  await createWith(first, "/a", TEN_SECONDS);
  await startTransfer(first, "/a", 2);
  await group.until("the stream is trimmed", () => entryOf(first, "/a").startOffset === 2);
  expect([first, second].map(({ streams }) => streams.retentionStats)).toMatchObject([{ watchedCount: 0 }, { trimCount: 1 }]);
  await append(second, "/a", "c");
  second.abandon();
  await group.until("the stream is trimmed again", () => entryOf(first, "/a").startOffset === 3);
  expect(await bodies(first, "/a")).toEqual([]);
});
