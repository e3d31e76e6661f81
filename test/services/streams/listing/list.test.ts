import { expect, test } from "bun:test";
import { WORK_SLICE_STEPS } from "../../../../src/lib/async/time-slicer.ts";
import { PicoError } from "../../../../src/lib/errors.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { TestNode } from "../../../support/test-node.ts";

const ALL = { prefix: "/", after: null, limit: 10 };

test("a single node lists synchronously without querying the database", async () => {
  const node = await new TestNode().start(1);
  await node.create("/a");
  let catchUps = 0;
  node.metadata.catchUp = async () => {
    catchUps += 1;
  };
  expect(node.streams.list(ALL)).toMatchObject({ items: [{ name: "/a" }], hasMore: false });
  expect(catchUps).toBe(0);
  node.kill();
});

test("a list includes streams that peers created earlier, and uses the local view if the database is down", async () => {
  const node = await new TestNode().start(1);
  await node.create("/a");
  const self = node.metadata.registration;
  const streamId = node.metadata.register({ nodeId: 2, nodeEpoch: 1 });
  const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null };
  const create = (name: string, id: number) =>
    node.metadata.propose({ type: "create_stream", streamId: id, name, settings, isClosed: false, fork: null }).outcome;
  node.metadata.registration = self;
  node.metadata.catchUp = async () => {
    node.metadata.registration = { nodeId: 2, nodeEpoch: 1 };
    await create("/b", streamId);
    node.metadata.registration = self;
  };
  expect(await node.streams.list(ALL)).toMatchObject({ items: [{ name: "/a" }, { name: "/b" }] });
  node.metadata.catchUp = () => Promise.reject(new PicoError("unavailable", "the database is not responding"));
  expect(await node.streams.list(ALL)).toMatchObject({ items: [{ name: "/a" }, { name: "/b" }] });
  node.kill();
});

test("a list skips any number of expired streams and yields to the event loop while doing so", async () => {
  const clock = new ManualClock();
  const node = await settled(new TestNode({ clock }).start(1));
  await settled(Promise.all(Array.from({ length: 2 * WORK_SLICE_STEPS }, (_, i) => node.create(`/a${i}`, { ttlSeconds: 10n }))));
  await settled(node.create("/b"));
  await settled(node.create("/c"));
  clock.stall(10_000);
  const list = node.streams.list({ ...ALL, limit: 1 });
  expect(list).toBeInstanceOf(Promise);
  expect(await settled(list)).toMatchObject({ items: [{ name: "/b" }], hasMore: true });
  node.kill();
});
