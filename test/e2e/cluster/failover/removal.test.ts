/**
 * Garbage collection on a real node. A delete that the file system rejects is reported and retried. After objects have been
 * deleted, the node refuses to start on an older database.
 */
import { expect, test } from "bun:test";
import { cpSync, existsSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { Value } from "@sinclair/typebox/value";
import { ClusterResponse } from "../../../../src/node/admin/schemas/cluster.ts";
import { pinFile } from "../../../io/storage/file/pinned-file.ts";
import { eventually } from "../../../support/eventually.ts";
import { TestNode } from "../test-node.ts";

/** A destroyed object is kept for a minute, and a failed delete is retried after ten seconds. */
const REMOVED_MS_MAX = 110_000;
const TEST_MS = 280_000;
const FLAGS = ["--wal-upload-interval-ms", "200"];

async function gcOf(node: TestNode): Promise<(typeof ClusterResponse.static)["gc"]> {
  const body: unknown = JSON.parse(String((await node.admin("/admin/cluster")).body));
  if (!Value.Check(ClusterResponse, body)) throw new Error("/admin/cluster does not match its schema");
  return body.gc;
}

function objectsOf(node: TestNode): string[] {
  return node.files("objects").filter((path) => path.includes("/picomq/data/"));
}

test(
  "GC deletes merged objects, reports and retries a failed delete, and makes an older database unusable",
  async () => {
    await using node = await TestNode.create();
    await node.start(...FLAGS);
    await node.create("/a");
    const whole: string[] = [];
    // Upload until merging merges the first objects.
    await eventually("objects are destroyed", async () => {
      const body = `${whole.length};`;
      expect((await node.append("/a", body)).status).toBe(200);
      whole.push(body);
      return (await gcOf(node)).backlog > 0;
    });
    const first = objectsOf(node);
    const older = join(node.folder, "older");
    await node.process.kill();
    cpSync(node.dataDirectory, older, { recursive: true });
    // The oldest object is among the first to be merged.
    const [old = ""] = objectsOf(node).toSorted((left, right) => Number(basename(left)) - Number(basename(right)));
    const pinned = await pinFile(old);
    if (typeof pinned === "string") console.warn(`partly skipped, cannot pin a file: ${pinned}`);
    try {
      await node.start(...FLAGS);
      await eventually("destroyed objects are deleted", async () => first.some((path) => !existsSync(path)), REMOVED_MS_MAX);
      if (typeof pinned !== "string") {
        await eventually("the failed delete is reported", async () => (await gcOf(node)).refused > 0, REMOVED_MS_MAX);
        const { lastRefusal, refusedSinceMs, backlog } = await gcOf(node);
        expect([lastRefusal?.code, old.endsWith(lastRefusal?.key ?? "?")]).toEqual(["EBUSY", true]);
        expect(refusedSinceMs).toBeGreaterThan(0);
        expect(backlog).toBeGreaterThan(0);
        expect(String((await node.admin("/metrics")).body)).toMatch(/^pico_removal_refused_objects [1-9]/m);
        await pinned.release();
        await eventually(
          "the unpinned object is deleted",
          async () => (await gcOf(node)).refused === 0 && !existsSync(old),
          REMOVED_MS_MAX,
        );
      }
    } finally {
      if (typeof pinned !== "string") await pinned.release();
    }
    expect(String((await node.read("/a")).body)).toBe(whole.join(""));
    expect(await node.process.stop()).toBe(0);
    // Combine the old database with the current store.
    for (const suffix of ["", "-wal", "-shm"]) {
      const path = join(node.dataDirectory, `meta.db${suffix}`);
      rmSync(path, { force: true });
      if (existsSync(join(older, `meta.db${suffix}`))) cpSync(join(older, `meta.db${suffix}`), path);
    }
    const refused = await node.failToStart();
    expect(refused.exitCode).toBe(1);
    expect(refused.errors).toContain("restore the newest database");
    expect(objectsOf(node).length).toBeGreaterThan(0);
  },
  TEST_MS,
);
