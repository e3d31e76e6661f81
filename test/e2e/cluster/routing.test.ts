/** Two real nodes share one SQLite file, and each receives requests for the other's streams. */
import { afterEach, describe, expect, test } from "bun:test";
import { eventually } from "../../support/eventually.ts";
import { type SplitCluster, startSplitCluster } from "../../support/split-cluster.ts";
import type { ServerProcess } from "../pico/server-process.ts";

const TEXT = { "content-type": "text/plain" };
const JSON_TYPE = { "content-type": "application/json" };
/** Starting two nodes is slow on a busy machine. */
const LIMIT_MS = 120_000;

let cluster: SplitCluster | null = null;
afterEach(async () => {
  await cluster?.stop();
  cluster = null;
}, LIMIT_MS);

async function start(routing: "redirect" | "proxy" | "local"): Promise<{ owner: ServerProcess; other: ServerProcess }> {
  cluster = await startSplitCluster(routing, ["--log-level", "error"]);
  return cluster;
}

/** Whether the node serves the stream without a redirect. */
async function isOwnedBy(node: ServerProcess, path: string): Promise<boolean> {
  const response = await fetch(node.durableStreamsUrl + path, { method: "HEAD", redirect: "manual" });
  return response.status === 200;
}

describe.each(["redirect", "proxy"] as const)("with --routing %s", (routing) => {
  test(
    "if two nodes create a name concurrently, one succeeds and the other gets the owner's response",
    async () => {
      const { owner, other } = await start(routing);
      const put = (node: ServerProcess, name: string, headers: Record<string, string>) =>
        fetch(node.picoUrl + name, { method: "PUT", headers, body: "first" }).then(({ status }) => status);
      for (let round = 0; round < 10; round++) {
        const [alike, unlike] = [`/alike/${round}`, `/unlike/${round}`];
        const same = await Promise.all([put(owner, alike, TEXT), put(other, alike, TEXT)]);
        expect(same.sort()).toEqual([200, 201]);
        const mixed = await Promise.all([put(owner, unlike, TEXT), put(other, unlike, { "content-type": "text/html" })]);
        expect(mixed.sort()).toEqual([201, 409]);
        const read = await fetch(`${other.picoUrl}${alike}?format=raw`);
        expect(await read.text()).toBe("first");
      }
    },
    LIMIT_MS,
  );

  test(
    "a fork is created on the owner of its source, whichever node receives the request",
    async () => {
      const { owner, other } = await start(routing);
      await fetch(`${owner.durableStreamsUrl}/source`, { method: "PUT", headers: JSON_TYPE, body: "[1,2]" });
      const fork = await fetch(`${other.durableStreamsUrl}/fork`, { method: "PUT", headers: { "stream-forked-from": "/source" } });
      expect(fork.status).toBe(201);
      expect(await (await fetch(`${other.durableStreamsUrl}/fork?offset=-1`)).json()).toEqual([1, 2]);
      if (routing === "redirect") {
        expect(await isOwnedBy(owner, "/fork")).toBe(true);
        expect(await isOwnedBy(other, "/fork")).toBe(false);
      }
      expect(await cluster?.strayCount()).toBe(0);
    },
    LIMIT_MS,
  );

  test(
    "repeating the create of a fork that has moved to another node returns 200 on either node",
    async () => {
      const { owner, other } = await start(routing);
      const postAdmin = (path: string, body: object) =>
        fetch(owner.adminUrl + path, { method: "POST", headers: JSON_TYPE, body: JSON.stringify(body) }).then(({ ok }) => ok);
      // Without slots, node 2 would hand the fork back.
      expect(await postAdmin("/admin/nodes/2", { slots: 1 })).toBe(true);
      await fetch(`${owner.durableStreamsUrl}/source`, { method: "PUT", headers: JSON_TYPE, body: "[1]" });
      // The body is bytes, so that fetch adds no content type.
      const fork = { method: "PUT", headers: { "stream-forked-from": "/source" }, body: new TextEncoder().encode("[2]") };
      expect((await fetch(`${owner.durableStreamsUrl}/fork`, fork)).status).toBe(201);
      expect(await postAdmin("/admin/transfer", { stream: "/fork", toNode: 2 })).toBe(true);
      await eventually("the other node has the fork", async () => {
        const response = await fetch(`${other.adminUrl}/admin/streams/fork`);
        const { nodeId, pendingTransfer } = (await response.json()) as { nodeId: number | null; pendingTransfer: object | null };
        return nodeId === 2 && pendingTransfer === null;
      });
      for (const node of [other, owner]) expect((await fetch(`${node.durableStreamsUrl}/fork`, fork)).status).toBe(200);
      expect(await (await fetch(`${owner.durableStreamsUrl}/fork?offset=-1`)).json()).toEqual([1, 2]);
    },
    LIMIT_MS,
  );

  test(
    "after the owner stops, the other node serves its records",
    async () => {
      const { owner, other } = await start(routing);
      await fetch(`${owner.picoUrl}/s`, { method: "PUT", headers: TEXT, body: "kept" });
      expect(await (await fetch(`${other.picoUrl}/s?format=raw`)).text()).toBe("kept");
      const stopped = owner.stop();
      await eventually("the other node serves the stream", async () => {
        const response = await fetch(`${other.picoUrl}/s?format=raw`).catch(() => null);
        return response?.status === 200 && (await response.text()) === "kept" && (await cluster?.strayCount()) === 1;
      });
      expect(await stopped).toBe(0);
    },
    LIMIT_MS,
  );
});

test(
  "with --routing local, a request for another node's stream gets a 503 that names the owner",
  async () => {
    const { owner, other } = await start("local");
    await fetch(`${owner.picoUrl}/s`, { method: "PUT", headers: TEXT });
    for (const method of ["GET", "POST", "PUT"]) {
      const response = await fetch(`${other.picoUrl}/s`, {
        method,
        headers: TEXT,
        body: method === "POST" ? "x" : null,
        redirect: "manual",
      });
      expect(response.status).toBe(503);
      expect(response.headers.get("retry-after")).toBe("1");
      expect(await response.json()).toEqual({ error: "unavailable", message: expect.stringContaining("node 1") });
    }
  },
  LIMIT_MS,
);
