import { expect, test } from "bun:test";
import { COMMAND_VERSION } from "../../../src/metadata/commands/features.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { defineOwnerCall, defineOwnerMethods } from "../../../src/services/cluster/owner-calls.ts";
import type { ManualClock } from "../../support/manual-clock.ts";
import { entryOf } from "../ownership/node-group.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

/** Each call returns the id of the node that has served it. */
function defineCalls(clock: ManualClock, { metadata, router, holds, peers }: NodeCore) {
  const deps = { clock, metadata, router, holds, peers, stopping: new AbortController().signal };
  const handle = async () => metadata.registration?.nodeId;
  const define = defineOwnerMethods(deps, "counter", async (entry) => entry);
  return [
    define("read", handle),
    define("reset", handle, { since: COMMAND_VERSION }),
    defineOwnerCall(deps, "survey", handle, { since: COMMAND_VERSION }),
  ];
}

test("a call with `since` is refused only if the stream's owner is older", async () => {
  await using cluster = new PayloadCluster();
  const older = await cluster.start(2, COMMAND_VERSION - 1);
  const nodes = [await cluster.start(1), older, await cluster.start(3)];
  const [calls] = nodes.map(({ core }) => defineCalls(cluster.clock, core));
  for (const [index, node] of nodes.entries()) await node.create(`/of-${index + 1}`);
  await nodes[0].core.metadata.catchUp();
  const callAll = (name: string) => {
    const { streamId } = entryOf(nodes[0].core, name);
    return Promise.all(calls.map((call) => call(streamId, []).then((done) => done?.result, String)));
  };
  const refused = (name: string) => expect.stringContaining(`the call "${name}" cannot be used yet: node 2 runs an older version`);
  expect(await callAll("/of-1")).toEqual([1, 1, 1]);
  expect(await callAll("/of-2")).toEqual([2, refused("counter reset"), refused("survey")]);
  expect(await callAll("/of-3")).toEqual([3, 3, 3]);
});
