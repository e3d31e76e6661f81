/** What `pico delete` says about the files that it leaves behind. */
import { afterAll, beforeAll, expect, setDefaultTimeout, spyOn, test } from "bun:test";
import { runProgram } from "../../../src/cli/program.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { FileWriter } from "../../../src/services/export/file-writer.ts";
import { TableDirectory } from "../../../src/services/export/iceberg/table-directory.ts";
import { MemoryNode } from "../../support/memory-node.ts";
import { FakeProcess } from "../fake-process.ts";

setDefaultTimeout(180_000);
let node: MemoryNode;
beforeAll(async () => {
  node = await MemoryNode.start();
});
afterAll(() => node[Symbol.asyncDispose]());

async function succeed(line: string, input = ""): Promise<{ errors: string }> {
  const self = new FakeProcess({ environment: { PICO_ENDPOINT: node.pico }, input });
  expect(await runProgram(line.split(" "), self)).toBe(0);
  return { errors: self.errorText };
}

async function fill(name: string, flags: string): Promise<void> {
  await succeed(`create ${name} --content-type application/json ${flags}`);
  await succeed(`append ${name}`, '{"n":1}\n{"n":2}\n');
}

async function deny(): Promise<never> {
  throw new PicoError("storage_failed", "access denied");
}

test("an export that is up to date needs no note", async () => {
  await fill("/working", "--files jsonl");
  await succeed("topic flush /working");
  expect((await succeed("delete /working")).errors).toBe("deleted=true\n");
});

test("a failing export is named with its records, even if no file was due yet", async () => {
  using _write = spyOn(FileWriter.prototype, "write").mockImplementation(deny);
  await fill("/failing", "--files jsonl -p 2");
  expect((await succeed("delete /failing")).errors).toMatch(
    /^pico: the export of \/failing is failing.* 2 records .*access denied\ndeleted=true\n$/,
  );
});

test("an unfinished backfill is named", async () => {
  await fill("/filling", "--files iceberg");
  await succeed("topic flush /filling");
  using _read = spyOn(TableDirectory.prototype, "readEntries").mockImplementation(deny);
  await succeed("topic set /filling --columns n:long --backfill");
  expect((await succeed("delete /filling")).errors).toMatch(/^pico: .*unfinished backfill.*\ndeleted=true\n$/);
});

test("an export that hangs without an error is named too", async () => {
  const outage = Promise.withResolvers<void>();
  using _write = spyOn(FileWriter.prototype, "write").mockImplementation(() => outage.promise.then(deny));
  await fill("/hanging", "--files jsonl");
  const { errors } = await succeed("delete /hanging").finally(outage.resolve);
  expect(errors).toMatch(/^pico: the export of \/hanging was still waiting to write up to 2 records/);
});
