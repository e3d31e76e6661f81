/** What `pico backup` and `pico restore --from` keep, replace and refuse, with one node on Postgres and directories. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { cpSync, renameSync, rmSync, truncateSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { TableDirectory } from "../../../../src/services/export/iceberg/table-directory.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { TestNode } from "../test-node.ts";

setDefaultTimeout(120_000);

async function pico(...words: string[]): Promise<string> {
  const self = new FakeProcess();
  return `${await runProgram(words, self)} ${self.outputText}${self.errorText}`;
}

describeOnPostgres("the backup of a cluster", (server) => {
  let node: TestNode;
  let own: string[];
  let count = 0;
  const newPath = () => join(node.folder, `path-${count++}`);
  const filesIn = (cwd: string, pattern: string) => [...new Bun.Glob(pattern).scanSync({ cwd, absolute: true })];
  const clientOf = ({ ports }: TestNode) => new PicoClient({ url: `http://127.0.0.1:${ports.pico}` });
  const ownPath = (name: string) => join(node.folder, name);

  async function newLocations({ database = "", storage = newPath(), files = newPath() } = {}): Promise<string[]> {
    const url = database || server().url(await server().makeDatabase());
    return ["--meta-url", url, `--storage=1@file://${storage}`, "--files", files, "--wal", "meta?allowUnsafe=true"];
  }

  async function backUp(path = newPath()): Promise<string> {
    expect(await pico("backup", "--to", path, ...own)).toStartWith("0 backed up");
    return path;
  }

  beforeAll(async () => {
    node = await TestNode.create();
    own = await newLocations({ storage: ownPath("objects"), files: ownPath("files") });
    await node.start(...own);
    await node.create("/s");
    await node.append("/s", "uploaded;");
    await clientOf(node).stream("/s").updateSettings({ files: "iceberg" });
    await clientOf(node).stream("/s").flushFiles();
    await node.restart(...own, "--wal-upload-interval-ms", "0");
    await eventually("the WAL is uploaded", async () => filesIn(ownPath("objects"), "picomq/data/**").length > 0);
  });
  afterAll(() => node[Symbol.asyncDispose]());

  test("a second one copies only what is new, and its restore ends the GC hold and the groups' members", async () => {
    const path = await backUp();
    await node.append("/s", "in the WAL");
    const joined = await node.send({ method: "POST", path: "/_groups/g/members", body: JSON.stringify({ subscription: ["/s"] }) });
    const { memberId } = JSON.parse(joined.body.toString());
    expect(await pico("admin", "gc", "hold", "--admin-endpoint", `http://127.0.0.1:${node.ports.admin}`)).toStartWith("0 ");
    expect(await pico("backup", "--to", path, ...own)).toMatch(/, 0 \w+ copied/);
    expect(filesIn(path, "**/manifest")).toHaveLength(2);
    const locations = await newLocations();
    expect(await pico("restore", "--from", path, ...locations)).toStartWith("0 restored");
    await using restored = await TestNode.create();
    await restored.start(...locations);
    expect((await restored.read("/s")).body.toString()).toBe("uploaded;in the WAL");
    await clientOf(restored).stream("/s").flushFiles();
    const hasMember = async (each: TestNode) => (await each.send({ method: "GET", path: "/_groups/g" })).body.includes(memberId);
    expect(await hasMember(restored)).toBe(false);
    expect(JSON.parse((await restored.admin("/admin/gc")).body.toString())).toMatchObject({ heldUntilMs: null });
  });

  test("a rehearsal on Postgres starts with the original's --files, and can take neither those nor the archive", async () => {
    const path = await backUp();
    const locations = await newLocations({ files: ownPath("files") });
    expect(await pico("restore", "--from", path, ...locations, "--rehearsal")).toStartWith("0 restored");
    await using restored = await TestNode.create();
    await restored.start(...locations);
    expect((await restored.read("/s")).body.toString()).toStartWith("uploaded;");
    expect(await pico("admin", "claim-files", "--admin-endpoint", `http://127.0.0.1:${restored.ports.admin}`)).toMatch(/^1 .*rehearsal/);
    expect(await pico("backup", "--to", path, ...locations)).toMatch(/^1 .*is not its own archive/);
  });

  test("has a table whose version expires while it is copied", async () => {
    const { readVersion } = TableDirectory.prototype;
    let round = 0;
    using _ = spyOn(TableDirectory.prototype, "readVersion").mockImplementation(async function (this: TableDirectory, version) {
      if (++round === 2) {
        await node.append("/s", "more");
        await clientOf(node).stream("/s").flushFiles();
        await this.delete([this.metadataUrl(version)]);
      }
      return readVersion.call(this, version);
    });
    const [path, files] = [await backUp(), newPath()];
    expect(await pico("restore", "--from", path, ...(await newLocations({ files })))).toStartWith("0 restored");
    expect(filesIn(files, "**/*.parquet")).toHaveLength(2);
  });

  test("is not restored over the database, the store or the tables of a cluster", async () => {
    const path = await backUp();
    const restore = async (locations: Parameters<typeof newLocations>[0]) =>
      pico("restore", "--from", path, ...(await newLocations(locations)));
    expect(await restore({ database: own[1] ?? "" })).toMatch(/^1 .*already holds a cluster/);
    expect(await restore({ storage: ownPath("objects") })).toMatch(/^1 .*give --storage an empty location/);
    expect(await restore({ files: ownPath("files") })).toMatch(/^1 .*choose another --files/);
    expect(await pico("restore", "--from", newPath(), ...own)).toMatch(/^1 .*has no complete backup/);
  });

  test("a damaged one leaves the database empty, and the restore can be repeated", async () => {
    const path = await backUp();
    const locations = await newLocations();
    for (const [pattern, damage, message] of [
      ["**/data/**", rmSync, /^1 .*is missing from the backup/],
      ["**/data/**", truncateSync, /^1 .*has 0 bytes instead of/],
      ["**/000000", truncateSync, /^1 .*is corrupt/],
    ] as const) {
      const damaged = newPath();
      cpSync(path, damaged, { recursive: true });
      for (const file of filesIn(damaged, pattern)) damage(file);
      expect(await pico("restore", "--from", damaged, ...locations)).toMatch(message);
    }
    expect(await pico("restore", "--from", path, ...locations, "--json")).toMatch(/^0 \{\s+"atMs"/);
  });

  test("fails on wrong locations, on a table that it cannot find, and on a missing data object", async () => {
    const attempt = async (locations: string[]) => pico("backup", "--to", newPath(), ...locations);
    const database = own[1] ?? "";
    expect(await attempt(await newLocations())).toMatch(/^1 .*holds no cluster/);
    expect(await attempt(await newLocations({ database }))).toMatch(/^1 .*pass the --storage/);
    expect(await attempt([...own, "--cluster-id", "other"])).toMatch(/^1 .*node 1 has its WAL in/);
    expect(await attempt(await newLocations({ database, storage: ownPath("objects") }))).toMatch(/^1 .*table of \/s is not in the backup/s);
    renameSync(ownPath("objects/picomq/data"), ownPath("moved"));
    expect(await attempt(own)).toMatch(/^1 .*is missing from/);
  });
});
