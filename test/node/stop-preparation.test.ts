import { expect, spyOn, test } from "bun:test";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { MemoryNode } from "../support/memory-node.ts";

test("a node serves appends, but is not ready, until it has prepared its stop", async () => {
  const prepared = Promise.withResolvers<void>();
  using prepareStop = spyOn(NodeCore.prototype, "prepareStop").mockReturnValue(prepared.promise);
  const node = await MemoryNode.start();
  const request = { headers: { "content-type": "text/plain" }, body: "hello" };
  await fetch(`${node.pico}/a`, { method: "PUT", headers: request.headers });
  const stopped = node[Symbol.asyncDispose]();
  try {
    expect(prepareStop).toHaveBeenCalledWith({ drainMs: 0, timeoutMs: 30_000 });
    expect((await fetch(`${node.admin}/ready`)).status).toBe(503);
    expect((await fetch(`${node.pico}/a`, { method: "POST", ...request })).status).toBe(200);
  } finally {
    prepared.resolve();
    await stopped;
  }
});
