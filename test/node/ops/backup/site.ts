/** A node on files in the test's process, with the commands and accidents of an operator. */
import { expect } from "bun:test";
import fs from "node:fs";
import { join } from "node:path";
import { runProgram } from "../../../../src/cli/program.ts";
import { PicoClient } from "../../../../src/client/index.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import type { Logger } from "../../../../src/lib/telemetry/log.ts";
import type { Settings } from "../../../../src/node/config/settings.ts";
import { setupIn } from "../../../../src/node/ops/backup/core/setup.ts";
import { FakeProcess } from "../../../cli/fake-process.ts";
import { PayloadRequests } from "../../../services/payloads/payload-cluster.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { makeTemporaryFolder } from "../../../support/temporary-folder.ts";

/** Returns the exit code, followed by all output. */
export async function pico(...words: string[]): Promise<string> {
  const self = Object.assign(new FakeProcess(), { random: systemRandom });
  return `${await runProgram(words, self)} ${self.outputText}${self.errorText}`;
}

export function filesIn(directory: string, pattern: string): string[] {
  return [...new Bun.Glob(pattern).scanSync({ cwd: directory, absolute: true })].sort();
}

export function onlyFile(directory: string, pattern: string): string {
  const files = filesIn(directory, pattern);
  expect(files).toHaveLength(1);
  return files[0] ?? "";
}

/** A second call repairs the file. */
export function flipBit(path: string): void {
  const bytes = fs.readFileSync(path);
  const at = Math.min(20, bytes.length - 1);
  bytes.writeUInt8(bytes.readUInt8(at) ^ 1, at);
  fs.writeFileSync(path, bytes);
}

export class FileNode extends PayloadRequests {
  private constructor(private readonly node: MemoryNode) {
    super(node.pico);
  }

  static async start(directory: string, settings: Partial<Settings> = {}, log?: Logger): Promise<FileNode> {
    return new FileNode(await MemoryNode.start({ ...setupIn(directory, "picomq"), ...settings }, log));
  }

  async write(name: string, body: string): Promise<void> {
    expect((await fetch(this.url + name, { method: "POST", body })).status).toBe(200);
  }

  async bodies(name: string): Promise<(string | null)[]> {
    return (await this.records(name)).map(({ body }) => body);
  }

  /** Leaves two rows that only the table has. */
  async makeTable(name: string): Promise<void> {
    await this.create(name);
    await this.write(name, "first row");
    await this.write(name, "second row");
    await new PicoClient({ url: this.url }).stream(name).updateSettings({ files: "iceberg" });
    await this.flush(name);
    await this.trim(name, 2);
  }

  async flush(name: string): Promise<void> {
    await new PicoClient({ url: this.url }).stream(name).flushFiles();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.node[Symbol.asyncDispose]();
  }
}

export async function makeSite() {
  const folder = await makeTemporaryFolder();
  const data = join(folder.path, "data");
  const archive = join(folder.path, "archive");
  let count = 0;
  const newPath = () => join(folder.path, `path ${count++}`);
  const restore = (to: string, ...flags: string[]) => pico("restore", "--from", archive, "--data-dir", to, ...flags);
  return {
    data,
    archive,
    newPath,
    restore,
    /** Stopping the node afterwards turns its records into one data object. */
    async run(use: (node: FileNode) => Promise<unknown>): Promise<void> {
      await using node = await FileNode.start(data);
      await use(node);
    },
    backUp: (...flags: string[]) => pico("backup", "--data-dir", data, "--to", archive, ...flags),
    list: (...flags: string[]) => pico("backup", "--to", archive, "--list", ...flags),
    /** The times of the generations, newest first. */
    times: async () => (await pico("backup", "--to", archive, "--list")).match(/\d{4}-\S+Z(?= {2})/g) ?? [],
    async readRestored<Result>(read: (node: FileNode) => Promise<Result>, ...flags: string[]): Promise<Result> {
      const directory = newPath();
      expect(await restore(directory, ...flags)).toStartWith("0 restored");
      await using node = await FileNode.start(directory);
      return await read(node);
    },
    [Symbol.asyncDispose]: () => folder[Symbol.asyncDispose](),
  };
}

/** A stopped node with one data object, in which `/s` has the record `one` and `/p` refers to a payload. */
export async function makeFilledSite(payload = "payload") {
  const site = await makeSite();
  await site.run(async (node) => {
    await node.create("/s");
    await node.write("/s", "one");
    await node.create("/p");
    expect((await node.append("/p", await node.prepare("/p", payload))).status).toBe(200);
  });
  return site;
}
