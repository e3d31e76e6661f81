/**
 * Runs a benchmark by its name. The default is `http`.
 *
 *   npm run bench -- [NAME] [OPTION OF THE BENCHMARK...]
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { runBun } from "../bin/bun-process.mjs";

const BENCH_DIRECTORY = join(import.meta.dir, "../bench");
const DEFAULT_NAME = "http";
/** A benchmark's opening comment shows its command. The modules that it imports have no such line. */
const USAGE_LINE = /^ \* {3}.*(bench\/\S+\.ts|npm run bench)/m;

/** Returns each benchmark's file by its name, which is its path in `bench` without `.ts` or `/run.ts`. */
export function findBenchmarks(): Map<string, string> {
  const benchmarks = new Map<string, string>();
  for (const file of [...new Bun.Glob("**/*.ts").scanSync(BENCH_DIRECTORY)].sort()) {
    const name = file.replaceAll("\\", "/").replace(/(\/run)?\.ts$/, "");
    const path = join(BENCH_DIRECTORY, file);
    if (!name.startsWith("lib/") && USAGE_LINE.test(readFileSync(path, "utf8"))) benchmarks.set(name, path);
  }
  return benchmarks;
}

export function readArguments(words: readonly string[]): { name: string; options: readonly string[] } {
  const [first, ...rest] = words;
  if (first === undefined || first.startsWith("-")) return { name: DEFAULT_NAME, options: words };
  return { name: first, options: rest };
}

if (import.meta.main) {
  const { name, options } = readArguments(process.argv.slice(2));
  const benchmarks = findBenchmarks();
  const path = benchmarks.get(name);
  if (path === undefined) {
    console.error(`unknown benchmark "${name}"; choose one of these:\n  ${[...benchmarks.keys()].join("\n  ")}`);
    process.exit(2);
  }
  runBun(process.execPath, ["run", path, ...options]);
}
