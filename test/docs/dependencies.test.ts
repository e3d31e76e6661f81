/** docs/internals/dependencies.md matches package.json, and all bundled code has a permissive licence. */
import { expect, test } from "bun:test";
import { existsSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";

const root = dirname(dirname(import.meta.dir));
const PERMISSIVE = ["0BSD", "Apache-2.0", "BSD-2-Clause", "BSD-3-Clause", "BlueOak-1.0.0", "ISC", "MIT", "Unlicense"];

interface Manifest {
  readonly name: string;
  readonly license?: string;
  readonly dependencies?: Readonly<Record<string, string>>;
}

function readManifest(directory: string): Manifest {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8")) as Manifest;
}

/** Resolves a dependency of the package in `directory`, as Node does. */
function resolvePackage(name: string, directory: string): string {
  for (let at = directory; at.startsWith(root); at = dirname(at)) {
    const candidate = join(at, "node_modules", name);
    if (existsSync(join(candidate, "package.json"))) return candidate;
  }
  throw new Error(`${name} is not installed`);
}

test("the page lists every dependency with its licence", () => {
  const page = readFileSync(join(root, "docs/internals/dependencies.md"), "utf8");
  const listed = [...page.matchAll(/^\| `([^`]+)` \| ([^|]+) \|/gm)].map(([, name, licence]) => `${name} ${licence}`);
  const names = Object.keys(readManifest(root).dependencies ?? {});
  expect(listed).toEqual(names.map((name) => `${name} ${readManifest(resolvePackage(name, root)).license}`));
});

test("every transitive dependency has a permissive licence", () => {
  const seen = new Map<string, string>();
  const visit = (directory: string) => {
    for (const name of Object.keys(readManifest(directory).dependencies ?? {})) {
      const path = resolvePackage(name, directory);
      if (seen.has(path)) continue;
      seen.set(path, readManifest(path).license ?? "none");
      visit(path);
    }
  };
  visit(root);
  expect(seen.size).toBeGreaterThan(30);
  expect([...seen].filter(([, licence]) => !PERMISSIVE.includes(licence))).toEqual([]);
});
