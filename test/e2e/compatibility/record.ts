/**
 * Regenerates `golden/` from a checkout of the released commit, a2dadda. Run it after changing a probe or the fixture's
 * scenario. Never run it on newer code: the golden files are what newer code is checked against.
 *
 *   git worktree add ../released a2dadda
 *   node ../released/scripts/bootstrap.mjs
 *   bun test/e2e/compatibility/record.ts ../released [data|surface]
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { ANY_PORTS, startServer } from "./checkout.ts";
import { extractDataDirectory, saveDataDirectory } from "./fixture/archive.ts";
import { readAllStreams } from "./fixture/read.ts";
import { writeDataDirectory } from "./fixture/write.ts";
import { sortedSet } from "./surface/facts.ts";
import { AREAS, goldenPath, observeSurfaces } from "./surface/observe.ts";

/** Writes one entry per line, which keeps the files short and their diffs readable. */
async function writeGolden(path: string, entries: readonly (readonly [string, unknown])[]): Promise<void> {
  await Bun.write(path, `{\n${entries.map(([key, value]) => `  ${JSON.stringify(key)}: ${JSON.stringify(value)}`).join(",\n")}\n}\n`);
}

async function recordData(checkout: string): Promise<void> {
  const scratch = mkdtempSync(join(tmpdir(), "pico-compatibility-"));
  try {
    await writeDataDirectory(checkout, join(scratch, "written"));
    await saveDataDirectory(join(scratch, "written"));
    await extractDataDirectory(join(scratch, "extracted"));
    await using server = await startServer(checkout, ["--data-dir", join(scratch, "extracted"), ...ANY_PORTS]);
    await writeGolden(join(import.meta.dir, "golden/streams.json"), Object.entries(await readAllStreams(server)));
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** Observes twice and fails on any difference, because a fact that depends on timing would make the test flaky. */
async function recordSurface(checkout: string): Promise<void> {
  const first = await observeSurfaces(checkout);
  const second = await observeSurfaces(checkout);
  for (const area of AREAS) {
    const subjects = Object.keys(first[area]).sort();
    for (const subject of subjects) {
      const unstable = new Set(first[area][subject]).symmetricDifference(new Set(second[area][subject]));
      if (unstable.size > 0) throw new Error(`facts about "${subject}" differ between two runs: ${[...unstable].join(", ")}`);
    }
    await writeGolden(
      goldenPath(area),
      subjects.map((subject) => [subject, sortedSet(first[area][subject] ?? [])]),
    );
  }
}

const [checkout, part] = process.argv.slice(2);
if (checkout === undefined || (part !== undefined && part !== "data" && part !== "surface")) {
  console.error("usage: bun test/e2e/compatibility/record.ts RELEASED_CHECKOUT [data|surface]");
  process.exit(2);
}
if (part !== "surface") await recordData(resolve(checkout));
if (part !== "data") await recordSurface(resolve(checkout));
