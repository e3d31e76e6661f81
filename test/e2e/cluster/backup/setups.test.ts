/** Backups of the setups between a node on files and a whole cluster. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { pico } from "../../../node/ops/backup/site.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { TestNode } from "../test-node.ts";

setDefaultTimeout(180_000);

const textOf = async (node: TestNode) => (await node.read("/s")).body.toString();

describeOnMinio("a node on a bucket and SQLite", (minio) => {
  test("is backed up to a bucket, and the restored one has a mirror of its own", async () => {
    const locationsOf = ({ folder }: TestNode, prefix: string) => [
      `--meta-url=sqlite:${join(folder, "database/meta.db")}`,
      `--storage=${minio().uri(prefix)}`,
    ];
    await using original = await TestNode.create(undefined, minio().environment);
    await original.start(...locationsOf(original, "/original"));
    await original.create("/s");
    await original.append("/s", "before;");
    const archive = minio().uri("/archive");
    expect(await pico("backup", `--to=${archive}`, "--verify", ...locationsOf(original, "/original"))).toStartWith("0 backed up");
    await original.process.kill();

    await using restored = await TestNode.create(undefined, minio().environment);
    const locations = locationsOf(restored, "/restored");
    expect(await pico("restore", `--from=${archive}`, ...locations)).toStartWith("0 restored");
    await restored.start(...locations);
    await restored.append("/s", "after");
    await restored.process.stop();
    rmSync(join(restored.folder, "database"), { recursive: true });
    expect(await pico("restore", ...locations)).toStartWith("0 restored");
    await restored.start(...locations);
    expect(await textOf(restored)).toBe("before;after");
  });
});

describeOnPostgres("a node on Postgres with the WAL on its disk", (postgres) => {
  test("is backed up while it runs, but only where its WAL is", async () => {
    await using node = await TestNode.create();
    const pathOf = (name: string) => join(node.folder, name);
    const locations = ["--meta-url", postgres().url(await postgres().makeDatabase()), `--storage=1@file://${pathOf("own/objects")}`];
    await node.start(...locations);
    await node.create("/s");
    await node.append("/s", "only in the WAL");
    const backup = ["backup", "--to", pathOf("archive"), ...locations];
    expect(await pico(...backup, `--wal=2@file://${pathOf("elsewhere")}`)).toMatch(/^1 .*may hold acknowledged records/);
    expect(await pico(...backup)).toStartWith("0 backed up");
    await node.process.kill();
    expect(await pico("restore", "--from", pathOf("archive"), "--data-dir", pathOf("restored"))).toStartWith("0 restored");
    await node.start("--data-dir", pathOf("restored"));
    expect(await textOf(node)).toBe("only in the WAL");
  });
});
