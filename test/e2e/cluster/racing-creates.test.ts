/** Three real nodes create the same names concurrently. Once a create is acknowledged, every node must find the stream. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { ClusterClient } from "./cluster-client.ts";
import { TestNode } from "./test-node.ts";

const NAMES = 64;
const TEXT = { "content-type": "text/plain" };

test("after racing creates, every node can append to and read the stream", async () => {
  const nodes = await Promise.all([1, 2, 3].map(() => TestNode.create()));
  await using stack = new AsyncDisposableStack();
  for (const node of nodes) stack.use(node);
  const shared = nodes[0]?.folder ?? "";
  const locations = ["--meta-url", `sqlite:${join(shared, "meta.db")}`, "--storage", `-2@file://${join(shared, "objects")}`];
  for (const [at, node] of nodes.entries()) {
    await node.start("--node-id", String(at + 1), ...locations, "--wal", `-3@file://${join(node.folder, "wal")}`);
  }
  const ports = nodes.map((node) => node.ports.pico);
  const from = (at: number) => [...ports.slice(at % 3), ...ports.slice(0, at % 3)];
  const race = async (name: string, at: number) => {
    const clients = [0, 1, 2].map((more) => new ClusterClient(from(at + more)));
    const [creating, appending, reading] = clients;
    const created = await creating?.request({ method: "PUT", path: name, headers: TEXT });
    const appended = await appending?.request({ method: "POST", path: name, headers: TEXT, body: `${at};` });
    const read = await reading?.request({ method: "GET", path: `${name}?format=raw` });
    for (const client of clients) client.close();
    expect([created?.status === 200 || created?.status === 201, appended?.status, read?.status]).toEqual([true, 200, 200]);
    expect(read?.body.toString()).toContain(`${at};`);
    return created?.status;
  };
  const races = Array.from({ length: NAMES }, async (_, at) => {
    const statuses = await Promise.all([0, 1, 2].map((node) => race(`/race-${at}`, node)));
    // No client sees 201 if the winner's response was late and it retried.
    expect(statuses.filter((status) => status === 201).length).toBeLessThanOrEqual(1);
  });
  await Promise.all(races);
}, 120_000);
