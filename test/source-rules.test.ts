/** Rules about the sources as a whole that no type expresses. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { Glob } from "bun";

const sources = await readSources();

/** Imports go down only; folders of one level do not know each other. The operators' listener shares the protocols' HTTP parts. */
const levels: Readonly<Record<string, number>> = {
  lib: 0,
  storage: 1,
  sql: 2,
  metadata: 3,
  engine: 4,
  mirror: 5,
  streams: 6,
  ownership: 7,
  protocol: 8,
  config: 9,
  backends: 10,
  backup: 11,
  restore: 12,
  core: 13,
  admin: 14,
  doctor: 15,
  node: 16,
  client: 17,
  cli: 18,
};

/** The client runs in programs that have no seams of ours; its defaults are the globals, all in one file. */
const CLIENT_SEAMS = "client/core/environment.ts";

/** Calls that the linter cannot tell by a global's name (timers, `fetch` and `process` are its part), and where they may be. */
const edges: readonly { readonly call: RegExp; readonly allowed: readonly string[] }[] = [
  { call: /\bDate\.now\(|\bnew Date\(\)/, allowed: ["lib/clock.ts", "storage/", "sql/", CLIENT_SEAMS] },
  { call: /\bMath\.random\(|\bcrypto\.(getRandomValues|randomUUID|randomBytes)\(/, allowed: ["lib/random.ts", CLIENT_SEAMS] },
  { call: /\bcrypto\.subtle\b|\bBun\.(file|write|spawn)\b/, allowed: ["storage/", "sql/"] },
  { call: /\bBun\.env\b|\bBun\.sleep\b/, allowed: [] },
];

async function readSources(): Promise<ReadonlyMap<string, string>> {
  const root = join(import.meta.dir, "../src");
  const texts = new Map<string, string>();
  for await (const path of new Glob("**/*.ts").scan(root)) {
    const text = await Bun.file(join(root, path)).text();
    // Comments may name what the code must not call.
    texts.set(path.replaceAll("\\", "/"), text.replace(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/.*$/gm, ""));
  }
  return texts;
}

test("imports between the folders of src follow the design, never back", () => {
  const wrong: string[] = [];
  for (const [path, text] of sources) {
    const from = path.split("/")[0] ?? "";
    for (const [, relative = ""] of text.matchAll(/(?:from|import)\s*\(?\s*"(\.[^"]*\.ts)"/g)) {
      const to = join(path, "..", relative).split("/")[0] ?? "";
      const [above, below] = [levels[from], levels[to]];
      if (from !== to && (above === undefined || below === undefined || above <= below)) wrong.push(`${path} imports ${to}/`);
    }
  }
  expect(wrong).toEqual([]);
  expect(sources.size).toBeGreaterThan(10);
});

test("time, randomness, the network and the environment enter at the edges only", () => {
  const wrong: string[] = [];
  for (const [path, text] of sources) {
    for (const { call, allowed } of edges) {
      const found = call.exec(text)?.[0];
      if (found !== undefined && !allowed.some((place) => path.startsWith(place))) wrong.push(`${path} calls ${found}`);
    }
  }
  expect(wrong).toEqual([]);
});
