/** `picomq/client` as a dependency: it builds with tsc alone, runs under Node, type-checks for browsers and can be tree-shaken. */
import { expect, test } from "bun:test";
import { cpSync, mkdirSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { copyClientBuild } from "../support/built-client.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const root = dirname(dirname(import.meta.dir));
/** Allows for the type checker on a busy machine. */
const BUILD_MS_MAX = 240_000;

const CONSUMER = `
import { DurableStreamsClient, isStreamError, PicoClient, type PicoRecord, StreamError } from "picomq/client";

const stream = new PicoClient({ url: "http://127.0.0.1:4437" }).stream("/a");
export async function use(signal: AbortSignal): Promise<number> {
  const records: PicoRecord[] = [];
  for await (const record of stream.records({ signal, live: "sse" })) records.push(record);
  // @ts-expect-error: Durable Streams has no trim.
  await new DurableStreamsClient({ url: "http://127.0.0.1:4438" }).stream("/a").trim(1);
  // @ts-expect-error: Pico has sequence numbers, and Durable Streams has only opaque offsets.
  await new DurableStreamsClient({ url: "http://127.0.0.1:4438" }).stream("/a").read({ from: 7 });
  const { seq } = await stream.producer({ id: "p" }).append({ key: "k", body: null });
  return seq ?? records.length;
}
console.log(typeof use, isStreamError(new StreamError("closed", "x"), "closed"), stream.name);
`;

/** Prints what a program in Node notices of the bundle. `fetch` refuses to use port 1. */
const NODE_PROGRAM = `
import { createRequire } from "node:module";
import * as imported from "picomq/client";
import { fastForward } from "picomq/testing";

const require = createRequire(import.meta.url);
const required = require("picomq/client");
const names = Object.keys(required);
const renamed = names.filter((name) => required[name].name !== name);
const copies = names.filter((name) => imported[name] !== required[name]);
const fileCount = Object.keys(require.cache).filter((path) => !path.includes("testing")).length;
const testingError = await fastForward(null, { unknown: 1 }).catch((error) => error);
function askForTail() {
  return imported.openStream("/a", { url: "http://127.0.0.1:1", retry: { attemptsMax: 1 } }).head();
}
const { stack } = await askForTail().catch((error) => error);
const firstFrame = /at (\\w+)/.exec(stack.slice(stack.indexOf("\\n    at ")))[1];
console.log(JSON.stringify({ renamed, copies, fileCount, sharesErrors: testingError.constructor === imported.StreamError, firstFrame }));
`;

async function run(command: readonly string[], cwd: string): Promise<{ exitCode: number; output: string }> {
  const child = Bun.spawn([...command], { cwd, stdio: ["ignore", "pipe", "pipe"] });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, output: output + errors };
}

test(
  "a Node project gets working code and self-contained types, and bundles only what it uses",
  async () => {
    await using folder = await makeTemporaryFolder();
    const home = join(folder.path, "node_modules/picomq");
    mkdirSync(home, { recursive: true });
    cpSync(join(root, "package.json"), join(home, "package.json"));
    const tsc = [process.execPath, join(root, "node_modules/typescript-native/bin/tsc"), "--skipDefaultLibCheck"];
    // The build uses only browser types, so a Bun-only or Node-only call does not compile.
    expect(await run([...tsc, "-p", join(root, "src/client"), "--noEmit"], root)).toEqual({ exitCode: 0, output: "" });
    copyClientBuild(join(home, "dist"));
    expect(await run(["node", "scripts/build-client.mjs", join(home, "dist")], root)).toEqual({ exitCode: 0, output: "" });

    writeFileSync(join(folder.path, "package.json"), '{"type":"module"}');
    writeFileSync(join(folder.path, "consumer.ts"), CONSUMER);
    const lib = ["es2024", "dom", "dom.asynciterable", "esnext.disposable"];
    const compilerOptions = { strict: true, target: "es2022", lib, types: [], module: "nodenext" };
    writeFileSync(join(folder.path, "tsconfig.json"), JSON.stringify({ compilerOptions, files: ["consumer.ts"] }));
    expect(await run([...tsc, "-p", "."], folder.path)).toEqual({ exitCode: 0, output: "" });
    expect(await run(["node", "consumer.js"], folder.path)).toEqual({ exitCode: 0, output: "function true /a\n" });

    writeFileSync(join(folder.path, "program.js"), NODE_PROGRAM);
    const noticed = { renamed: [], copies: [], fileCount: 3, sharesErrors: true, firstFrame: "askForTail" };
    expect(await run(["node", "program.js"], folder.path)).toEqual({ exitCode: 0, output: `${JSON.stringify(noticed)}\n` });

    const bundlePage = async (source: string): Promise<string> => {
      const page = join(folder.path, "page.js");
      writeFileSync(page, source);
      const built = await Bun.build({ entrypoints: [page], target: "browser", minify: true, conditions: ["browser"] });
      return (await built.outputs[0]?.text()) ?? "";
    };
    const text = await bundlePage('import { isStreamError } from "picomq/client"; console.log(isStreamError(1));');
    expect(text).toContain("StreamError");
    expect(text).not.toContain("pico-next-seq");
    expect(text.length).toBeLessThan(3000);

    const reader = await bundlePage('import { openStream } from "picomq/client"; openStream("/a", { url: location.origin }).records();');
    expect(reader).toContain("pico-next-seq");
    expect(reader).not.toContain("--retention");
    // The script has about 131 kB. If this fails, the `metafile` of `Bun.build` shows what each module adds.
    expect(reader.length).toBeLessThan(132_900);
  },
  BUILD_MS_MAX,
);
