import { expect, spyOn, test } from "bun:test";
import { settled } from "../../support/manual-clock.ts";
import { create, entryOf, NodeGroup, startTransfer } from "../ownership/node-group.ts";

test.each(["knownTails", "peekTails"])("%s follows a stream that has begun to move before this node knows of it", async (method) => {
  using group = new NodeGroup();
  const asking = await group.startReachable(1);
  const owner = await group.startReachable(2);
  await create(owner, "/orders", ["a", "b"]);
  await group.clock.advance(3000);
  const { streamId } = entryOf(asking, "/orders");
  await startTransfer(owner, "/orders", 1);
  expect(entryOf(asking, "/orders").transfer).toBeNull();

  const tails = asking.cluster[method]([streamId]);
  await group.clock.advance(5000);
  expect(await settled(tails)).toEqual(new Map([[streamId, 2]]));
});

test("a stream that its owner has deleted is left out without a wait", async () => {
  using group = new NodeGroup();
  const asking = await group.startReachable(1);
  const owner = await group.startReachable(2);
  await create(owner, "/orders", ["a"]);
  await group.clock.advance(3000);
  const { streamId } = entryOf(asking, "/orders");
  await settled(owner.streams.delete("/orders"));
  expect(await settled(asking.cluster.knownTails([streamId]))).toEqual(new Map());
});

test("a group's description soon reports the tail of a stream as unknown, if its transfer is stuck", async () => {
  using group = new NodeGroup();
  const asking = await group.startReachable(1);
  const owner = await group.startReachable(2);
  await create(owner, "/orders", ["a"]);
  await group.clock.advance(3000);
  await settled(asking.groups.commit("g", [{ unit: "/orders", position: 0, metadata: null, streamId: null }], null));
  owner.abandon();
  await startTransfer(asking, "/orders", 1);
  using _ = spyOn(asking.topics.dispatcher, "send").mockResolvedValue([{ kind: "outdated" }]);
  const description = asking.groups.describe("g");
  await group.clock.advance(3000);
  expect(Bun.peek.status(description)).toBe("fulfilled");
  expect((await description).units).toMatchObject([{ nextOffset: null }]);
});
