/** `pico auth init` and `pico backup` as real processes, against a node that has no token. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { systemClock } from "../../../src/lib/clock.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { readStoredSecret } from "../../../src/node/backends/stored-secret.ts";
import { runCommand } from "../../support/command.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { ok, settingsIn } from "./secure-cluster.ts";

test("whoever can read the database makes a root token, and a backup has neither that nor the cluster secret", async () => {
  await using folder = await makeTemporaryFolder();
  const [directory, other, scratch] = [join(folder.path, "node"), join(folder.path, "other"), folder.path];
  const auth = { isRequired: true, bootstrapToken: null };
  await using node = await MemoryNode.start({ ...settingsIn(directory), auth });
  await using _stranger = await MemoryNode.start({ ...settingsIn(other), auth });
  const environment = { PICO_CONFIG: join(scratch, "config.toml") };
  const init = (from: string, ...flags: string[]) =>
    runCommand(["auth", "init", "--admin-endpoint", node.admin, "--data-dir", from, ...flags], "", environment);

  expect(await init(scratch)).toMatchObject({ exitCode: 1, errors: expect.stringContaining("start pico serve first") });
  expect(await init(other)).toMatchObject({ exitCode: 1, output: "", errors: expect.stringContaining("uses another database") });
  expect(await init(directory, "--id", "unstored", "--no-login")).toMatchObject({ exitCode: 0, errors: "" });
  const first = await init(directory);
  expect(first).toMatchObject({ exitCode: 0, errors: expect.stringContaining("stored for profile default") });
  const token = first.output.trim();
  expect(await ok(token, `${node.admin}/admin/identity`)).toMatchObject({ id: "root", scope: { streams: [{ prefix: "" }] } });
  expect(await init(directory)).toMatchObject({ exitCode: 1, errors: expect.stringContaining("pass a new --id") });
  expect(await init(directory, "--id", "second")).toMatchObject({ exitCode: 0, errors: expect.stringContaining("is unchanged") });
  expect(readFileSync(join(scratch, "credentials.toml"), "utf8")).toContain(token);

  const target = join(scratch, "backup");
  const wal = `--wal=-3@file://${join(directory, "wal-1")}`;
  expect(await runCommand(["backup", "--data-dir", directory, wal, "--cluster-id", "test", "--to", target])).toMatchObject({ exitCode: 0 });
  const secret = await readStoredSecret({ kind: "sqlite-file", path: join(directory, "meta.db") }, systemClock, systemRandom);
  const copy = readFileSync(join(target, "meta.db"));
  expect(secret).toHaveLength(64);
  expect([copy.includes(secret ?? ""), copy.includes(token.split(".")[1] ?? "")]).toEqual([false, false]);
  await using restored = await MemoryNode.start({ ...settingsIn(target, 1, "wal"), auth });
  expect(await ok(token, `${restored.pico}/_sys/sign`, { method: "POST", body: { streams: ["/s"] } })).toHaveProperty("token");
}, 120_000);
