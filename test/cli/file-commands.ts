/** A real node and a directory for tests of `pico export` and `pico import`. */
import { afterAll, beforeAll, expect } from "bun:test";
import { mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { runProgram } from "../../src/cli/program.ts";
import { PicoClient } from "../../src/client/pico-client.ts";
import type { NewRecord } from "../../src/engine/records/record.ts";
import { type ServingNode, serveNode } from "../support/command.ts";
import { makeTemporaryFolder, type TemporaryFolder } from "../support/temporary-folder.ts";
import { FakeProcess, type FakeProcessOptions } from "./fake-process.ts";

export interface RunOptions extends FakeProcessOptions {
  /** Receives a function that sends Ctrl-C, once the command listens for it. */
  readonly onStarted?: (interrupt: () => void) => void;
}

/** Call once at the top of a test file. */
export function useFileCommands(serveFlags: readonly string[] = []) {
  let folder: TemporaryFolder;
  let node: ServingNode;
  beforeAll(async () => {
    folder = await makeTemporaryFolder();
    node = await serveNode(join(folder.path, "data"), serveFlags);
  }, 60_000);
  afterAll(async () => {
    await node.stop();
    await folder[Symbol.asyncDispose]();
  }, 60_000);

  const client = () => new PicoClient({ url: node.picoUrl });
  const pathOf = (name: string) => join(folder.path, name);

  /** Runs a command in this process, with the directory as its working directory. */
  async function pico(line: string, options: RunOptions = {}) {
    const self = Object.assign(new FakeProcess({ environment: { PICO_ENDPOINT: node.picoUrl }, ...options }), {
      workingDirectory: folder.path,
      onStopSignal: (listener: (signal: string) => void) => options.onStarted?.(() => listener("SIGINT")),
    });
    const exitCode = await runProgram(line.split(" "), self);
    return { exitCode, output: self.outputText, errors: self.errorText };
  }

  return {
    client,
    pathOf,
    pico,
    url: () => node.picoUrl,
    async succeed(line: string, options: RunOptions = {}) {
      const result = await pico(line, options);
      expect(result).toMatchObject({ exitCode: 0 });
      return result;
    },
    write(name: string, content: string | Uint8Array): void {
      mkdirSync(dirname(pathOf(name)), { recursive: true });
      writeFileSync(pathOf(name), content);
    },
    async recordsOf(name: string): Promise<NewRecord[]> {
      const records = await Array.fromAsync(
        client()
          .topic(name)
          .records({ live: "off", bytesMax: 1 << 20 }),
      );
      return records.map(({ key, headers, body }) => ({ key, headers, body }));
    },
  };
}

export const textOf = (bytes: Uint8Array | null) => (bytes === null ? null : Buffer.from(bytes).toString());

/** Returns the bodies of each key, in order. */
export function bodiesByKey(records: readonly NewRecord[]): Record<string, (string | null)[]> {
  const groups = Map.groupBy(records, ({ key }) => textOf(key));
  return Object.fromEntries([...groups].map(([key, group]) => [key, group.map(({ body }) => textOf(body))]));
}
