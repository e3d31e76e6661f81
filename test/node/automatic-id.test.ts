/** The listeners and the admin API of a node with an automatic id. */
import { expect, spyOn, test } from "bun:test";
import { freePort } from "../../scripts/free-port.ts";
import { AUTOMATIC_NODE_ID_MIN } from "../../src/node/config/node-id.ts";
import { NodeIdTakenError } from "../../src/node/core/automatic-id.ts";
import { NodeCore } from "../../src/node/core/node-core.ts";
import { MemoryNode } from "../support/memory-node.ts";

test("a node that loses the race for its id starts again on the same ports, and reports an id only once it has one", async () => {
  const [pico, admin] = [await freePort(), await freePort()];
  const getJson = async (path: string): Promise<unknown> => (await fetch(`http://127.0.0.1:${admin}${path}`)).json();
  const lost: { core: NodeCore; readiness: unknown }[] = [];
  using _ = spyOn(NodeCore.prototype, "start").mockImplementationOnce(async function (this: NodeCore) {
    lost.push({ core: this, readiness: await getJson("/ready") });
    throw new NodeIdTakenError(AUTOMATIC_NODE_ID_MIN);
  });
  await using node = await MemoryNode.start({
    isNodeIdAutomatic: true,
    pico: { listen: { host: "127.0.0.1", port: pico }, advertisedUrl: null },
    admin: { listen: { host: "127.0.0.1", port: admin } },
  });
  expect(lost.map(({ core }) => core.phase)).toEqual(["stopped"]);
  expect(lost[0]?.readiness).toMatchObject({ ready: false, nodeId: 0 });
  expect(await getJson("/ready")).toMatchObject({ ready: true, nodeId: AUTOMATIC_NODE_ID_MIN });
  expect(await getJson("/admin/nodes")).toMatchObject({ nodes: [{ nodeId: AUTOMATIC_NODE_ID_MIN, local: true }] });
  const created = await fetch(`${node.pico}/s`, { method: "PUT", headers: { "content-type": "text/plain" } });
  expect(created.status).toBe(201);
  expect((await fetch(`${node.admin}/pico/s`, { method: "HEAD" })).status).toBe(200);
});
