/** A node that cannot read the command log, as while it stops, must not deny a segment that another node has just created. */
import { expect, spyOn, test } from "bun:test";
import { unavailable } from "../../../../src/lib/errors.ts";
import type { NodeCore } from "../../../../src/node/core/node-core.ts";
import { ManualClock, settled } from "../../../support/manual-clock.ts";
import { startMemoryCore } from "../../../support/memory-core.ts";

const OFFSET = { unit: "/orders?segment=1", position: 0, metadata: null, streamId: null };

test.each<[string, (core: NodeCore) => unknown]>([
  ["a split", (core) => core.topics.reshape("/orders", [1])],
  ["a request for a segment", (core) => core.topics.segment("/orders", 1)],
  ["a group's commit", (core) => core.groups.commit("workers", [OFFSET], null)],
])("%s is not found only if the view is current", async (_, request) => {
  const clock = new ManualClock();
  const core = await startMemoryCore(clock);
  const { metadata } = core;
  const shape = { minSegments: 1, maxSegments: 4 };
  await settled(core.topics.create({ name: "/orders", contentType: "text/plain", retention: undefined, shape }));
  const codeOf = () => settled(Promise.resolve(request(core)).catch((error) => error.code));
  expect(await codeOf()).toBe("not_found");

  const [own] = metadata.view.unendedRegistrations();
  spyOn(metadata.view, "unendedRegistrations").mockReturnValue([own, { ...own, name: { nodeId: 2, nodeEpoch: 1 } }] as never);
  spyOn(metadata, "catchUp").mockImplementation(() => Promise.reject(unavailable("the metadata log has stopped")));
  expect(await codeOf()).toBe("unavailable");
});

test("a topic is reported as closed only if the view is current, because its name may belong to a new topic", async () => {
  const core = await startMemoryCore(new ManualClock());
  const { metadata } = core;
  await settled(core.topics.create({ name: "/orders", contentType: "text/plain", retention: undefined, shape: { partitions: 2 } }));
  await settled(core.topics.close("/orders"));

  const [own] = metadata.view.unendedRegistrations();
  spyOn(metadata.view, "unendedRegistrations").mockReturnValue([own, { ...own, name: { nodeId: 2, nodeEpoch: 1 } }] as never);
  spyOn(metadata, "catchUp").mockImplementation(() => Promise.reject(unavailable("the metadata log has stopped")));
  await expect(settled(core.topics.close("/orders"))).rejects.toMatchObject({ code: "unavailable" });
});
