/** What transactions cost those who do not use them. */
import { expect, spyOn, test } from "bun:test";
import { encodeTailState } from "../../../src/engine/records/tail-state-format.ts";
import { ByteWriter } from "../../../src/lib/bytes.ts";
import { settled } from "../../support/manual-clock.ts";
import { append, create, entryOf, NodeGroup } from "../ownership/node-group.ts";

test("streams without transactions keep their older tail states, and cause no hidden stream and no idle request", async () => {
  using nodes = new NodeGroup();
  const node = await nodes.start(1);
  await create(node, "/plain", ["a"]);
  await create(node, "/idempotent");
  const stamp = { producerId: 7n, producerEpoch: 0, baseSequence: 0, recordCount: 1 };
  await append(node, "/idempotent", "a", { kafka: { stamp, ifUnknown: "accept" } });
  await settled(node.engine.uploadNow());
  const versionOf = async (name: string) => {
    const state = await settled(node.engine.committedTailState(entryOf(node, name).streamId));
    const out = new ByteWriter(100);
    if (state !== null) encodeTailState(out, state);
    return out.written()[0];
  };
  expect([await versionOf("/plain"), await versionOf("/idempotent")]).toEqual([1, 3]);
  await nodes.clock.advance(30_000);
  const spies = (["create", "read", "list", "delete"] as const).map((method) => spyOn(nodes.store, method));
  await nodes.clock.advance(30_000);
  expect(spies.map((spy) => spy.mock.calls.length)).toEqual([0, 0, 0, 0]);
  expect(node.metadata.view.streamCount).toBe(2);
});
