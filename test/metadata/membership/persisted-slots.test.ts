import { expect, test } from "bun:test";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { NodeGroup, propose } from "../../services/ownership/node-group.ts";

function slotsOf(node: NodeCore): number | undefined {
  return node.metadata.view.node(2)?.slots;
}

test("slots set by an operator survive restarts until the node starts with a different --slots", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  const restart = async (slots: number) => {
    group.nodes.at(-1)?.abandon();
    return slotsOf(await group.start(2, { slots }));
  };
  await group.start(2, { slots: 1 });
  await propose(first, { type: "resize", nodeId: 2, slots: 5 });
  expect(await restart(1)).toBe(5);
  expect(await restart(1)).toBe(5);
  expect(await restart(3)).toBe(3);
  expect(await restart(3)).toBe(3);
  await propose(first, { type: "resize", nodeId: 2, slots: 0 });
  expect(await restart(3)).toBe(0);
});

test("a node that rejoins after removal uses the slots it is started with", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  const second = await group.start(2, { slots: 1 });
  await propose(first, { type: "resize", nodeId: 2, slots: 0 });
  await second.stop();
  expect(await propose(first, { type: "remove_node", nodeId: 2 })).toMatchObject({ applied: true });
  expect(slotsOf(await group.start(2, { slots: 1 }))).toBe(1);
});
