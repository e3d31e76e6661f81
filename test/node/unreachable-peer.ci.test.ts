import { expect, test } from "bun:test";
import { ok, ROOT, settingsIn } from "../services/auth/secure-cluster.ts";
import { runCommand } from "../support/command.ts";
import { eventually } from "../support/eventually.ts";
import { MemoryNode } from "../support/memory-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

test("a node that advertises another program's address is reported, and gets no partition of a new topic", async () => {
  await using folder = await makeTemporaryFolder();
  await using otherProgram = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(null, { status: 404 }) });
  const pico = { listen: { host: "127.0.0.1", port: 0 }, advertisedUrl: otherProgram.url.origin };
  await using first = await MemoryNode.start({ ...settingsIn(folder.path, 1), routing: "proxy" });
  await using second = await MemoryNode.start({ ...settingsIn(folder.path, 2), routing: "proxy", pico });
  const isReported = async () => (await ok(ROOT, `${second.admin}/admin/nodes`)).nodes[1].unreachableFrom.length > 0;
  await eventually("node 2 knows that it is unreachable", isReported, 60_000, 200);
  expect(await ok(ROOT, `${first.admin}/metrics`)).toContain("\npico_unreachable_peers 1\n");

  await ok(ROOT, `${first.pico}/orders`, { method: "PUT", headers: { "pico-partitions": "8" } });
  expect((await ok(ROOT, `${first.admin}/admin/nodes`)).nodes).toMatchObject([
    { openingCount: 8, unreachableFrom: [] },
    { openingCount: 0, unreachableFrom: [1] },
  ]);
  const { output, errors } = await runCommand(["admin", "nodes"], "", { PICO_ADMIN_ENDPOINT: first.admin, PICO_TOKEN: ROOT });
  expect(output).toMatch(/^node=1 .* \(this node\)\nnode=2 .* bytesPerSec=\S+\n$/);
  expect(errors).toContain(`node 2 is unreachable at ${pico.advertisedUrl} from node 1`);
}, 120_000);
