import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { findBenchmarks, readArguments } from "../../scripts/bench.ts";
import { ROOT } from "../../scripts/test-files.ts";

const benchmarks = findBenchmarks();

test("a name selects a file or a folder's run.ts, but no module of a benchmark", () => {
  expect(benchmarks.get("http")).toBe(join(ROOT, "bench/http.ts"));
  expect(benchmarks.get("growth")).toBe(join(ROOT, "bench/growth/run.ts"));
  expect(benchmarks.get("queues/compare")).toBe(join(ROOT, "bench/queues/compare.ts"));
  expect(benchmarks.has("growth/table")).toBe(false);
});

test("without a name, the HTTP benchmark gets all arguments", () => {
  expect(readArguments([])).toEqual({ name: "http", options: [] });
  expect(readArguments(["--only", "idle"])).toEqual({ name: "http", options: ["--only", "idle"] });
  expect(readArguments(["store", "--rounds", "1"])).toEqual({ name: "store", options: ["--rounds", "1"] });
});

test("every benchmark that the docs run has a name", () => {
  const pages = ["bench/README.md", ...new Bun.Glob("docs/**/*.md").scanSync(ROOT)];
  const text = pages.map((page) => readFileSync(join(ROOT, page), "utf8")).join("\n");
  const names = [...text.matchAll(/(?:npm run bench -- |bun bench\/)([a-z][\w/-]*)/g)].map(([, path = ""]) => path.replace(/\/run$/, ""));
  expect(names).not.toBeEmpty();
  expect(names.filter((name) => !benchmarks.has(name))).toEqual([]);
});
