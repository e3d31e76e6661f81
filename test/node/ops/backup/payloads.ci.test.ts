/** Payloads after `pico backup` and `pico restore`. */
import { expect, test } from "bun:test";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { PayloadRequests } from "../../../services/payloads/payload-cluster.ts";
import { runCommand, serveNode } from "../../../support/command.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

const TEST_MS_MAX = 120_000;

async function withNode<T>(data: string, flags: readonly string[], use: (requests: PayloadRequests) => Promise<T>): Promise<T> {
  const node = await serveNode(data, flags);
  try {
    return await use(new PayloadRequests(node.picoUrl));
  } finally {
    await node.kill();
  }
}

test(
  "a node on the backup of a running node serves the payloads of streams and topics",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const [data, copy] = [join(temporary.path, "data"), join(temporary.path, "copy")];
    const backup = await withNode(data, [], async (requests) => {
      await requests.create("/s");
      await requests.create("/t", { "pico-partitions": "1" });
      await requests.store("/s", "one", "two");
      await requests.store("/t", "three");
      return runCommand(["backup", "--data-dir", data, "--to", copy]);
    });
    expect(backup).toMatchObject({ exitCode: 0, output: expect.stringContaining("payloads: 3 payloads (11 bytes)") });
    rmSync(data, { recursive: true });
    const contents = await withNode(copy, [], (requests) => Promise.all([requests.contents("/s"), requests.contents("/t")]));
    expect(contents).toEqual([["one", "two"], ["three"]]);
  },
  TEST_MS_MAX,
);

test(
  "a node whose database was restored from the mirror serves the old payloads and accepts new ones",
  async () => {
    await using temporary = await makeTemporaryFolder();
    const data = join(temporary.path, "data");
    const flags = ["--mirror", "on"];
    await withNode(data, flags, async (requests) => {
      await requests.create("/s");
      await requests.store("/s", "old");
      // A new segment acknowledges nothing until the mirror has its command, and so all earlier ones.
      await requests.create("/t", { "pico-segments": "1..2" });
      expect((await fetch(`${requests.url}/_sys/topics/t`, { method: "POST", body: '{"split":0}' })).status).toBe(200);
      await requests.store("/t", "after the split");
    });
    for (const suffix of ["", "-wal", "-shm"]) rmSync(join(data, `meta.db${suffix}`), { force: true });
    expect(await runCommand(["restore", "--data-dir", data])).toMatchObject({ exitCode: 0 });
    const contents = await withNode(data, flags, async (requests) => {
      await requests.store("/s", "new");
      return requests.contents("/s");
    });
    expect(contents).toEqual(["old", "new"]);
  },
  TEST_MS_MAX,
);
