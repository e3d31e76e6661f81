/** A backup that is a data directory is started in a shell that still has the variables of its original. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { cpSync } from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { noted } from "../../../support/noted-log.ts";
import { FileNode, filesIn, makeFilledSite, makeSite, pico } from "./site.ts";

setDefaultTimeout(120_000);

test("the printed command overrides each location that the environment sets", async () => {
  await using site = await makeFilledSite();
  const printedWith = async (environment) => {
    const self = Object.assign(new FakeProcess({ environment }), { random: systemRandom });
    const to = site.newPath().replace(" ", "-");
    expect(await runProgram(["backup", "--data-dir", site.data, "--to", to], self)).toBe(0);
    return /pico serve .*/.exec(self.outputText)[0].replaceAll(to, "COPY").replaceAll("'", "");
  };
  expect(await printedWith({})).toBe("pico serve --data-dir COPY");
  expect(await printedWith({ PICO_FILES: join(site.data, "files"), PICO_META_URL: `sqlite:${site.data}/meta.db` })).toBe(
    "pico serve --data-dir COPY --meta-url sqlite:COPY/meta.db --files COPY/files",
  );
});

test("the backup says that a node on it would take the rows of the environment's outbox", async () => {
  await using site = await makeFilledSite();
  const self = Object.assign(new FakeProcess({ environment: { PICO_OUTBOX: "postgres://127.0.0.1/app" } }), { random: systemRandom });
  expect(await runProgram(["backup", "--data-dir", site.data, "--to", site.archive], self)).toBe(0);
  expect(self.outputText).toMatch(/use pico restore --rehearsal instead\nstart a node on it: .*\n$/);
});

test("a node refuses to ignore a database that no node has served, and warns about any other", async () => {
  await using site = await makeFilledSite();
  await site.backUp();
  const { log, lines } = noted();
  const startOriginal = () => MemoryNode.start({ ...setupIn(site.data, "picomq"), dataDirectory: site.archive }, log);
  expect(await startOriginal().catch(String)).toMatch(/meta\.db comes from a backup or a restore.*unset PICO_META_URL/);
  await (await FileNode.start(site.archive))[Symbol.asyncDispose]();
  await using _node = await startOriginal();
  expect(JSON.stringify(lines)).toContain(`--meta-url or PICO_META_URL wins over --data-dir, so ${site.archive}/meta.db is not used`);
});

test("a copy on the original's local WAL says that --accept-missing would take the original's records", async () => {
  await using site = await makeFilledSite();
  await site.backUp();
  const crashed = site.newPath();
  await site.run(async (node) => {
    await node.write("/s", "after the backup");
    cpSync(join(site.data, "wal"), join(crashed, "wal"), { recursive: true });
  });
  expect(await FileNode.start(site.archive, { wal: setupIn(crashed, "picomq").wal }).catch(String)).toMatch(
    /^PicoError: this cluster comes from a backup, .* may be its original's; if so, give --wal an empty directory.*still exists loses them/,
  );
});

test("the copy leaves the original's table alone until pico admin claim-files", async () => {
  await using site = await makeSite();
  await site.run((node) => node.makeTable("/t"));
  await site.backUp();
  const root = join(site.data, "files");
  const before = filesIn(root, "**");
  await using node = await MemoryNode.start({ ...setupIn(site.archive, "picomq"), files: { kind: "file", id: 0, directory: root } });
  const stream = new PicoClient({ url: node.pico }).stream("/t");
  await stream.append("third row");
  const flush = () => fetch(`${node.pico}/_streams/t?flush`, { method: "POST" });
  expect(await (await flush()).text()).toContain("run pico admin claim-files");
  expect(filesIn(root, "**")).toEqual(before);

  const claim = () => pico("admin", "claim-files", "--admin-endpoint", node.admin);
  expect(await claim()).toMatch(/^0 claimed file:.*\/data\/files/);
  expect(await claim()).toStartWith("0 the cluster can already write to");
  await stream.flushFiles();
  expect(filesIn(root, "**/*.parquet")).toHaveLength(2);
});
