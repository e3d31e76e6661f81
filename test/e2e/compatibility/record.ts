/**
 * Records a release of the table in `release.ts` into `golden/`, with that release's own code from the git history:
 *
 *   bun test/e2e/compatibility/record.ts 0.4.0 [node|cluster|surface]
 *
 * Only the last release has a recorded surface. Record it again after changing a probe.
 */
import { deepStrictEqual } from "node:assert";
import { join } from "node:path";
import { startPostgres } from "../../../scripts/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { samplesOf } from "./features/table.ts";
import { packDirectory } from "./fixture/archive.ts";
import { RECORDING_START_MS, ShiftedClock } from "./fixture/clock.ts";
import { type NodeOptions, startNode } from "./fixture/node.ts";
import { readAllStreams } from "./fixture/read-streams.ts";
import type { Recording, Setup } from "./fixture/recording.ts";
import { writeRecording } from "./fixture/write.ts";
import { extractRelease, featuresOf, goldenPath, RELEASES, type Release } from "./release.ts";
import { type Surface, sortedSet } from "./surface/facts.ts";
import { AREAS, observeSurfaces, releasedSurfacePath } from "./surface/observe.ts";

const PARTS = ["node", "cluster", "surface"];

/** Gives each member its own line, but only down to `depth`. That keeps the files short and their diffs readable. */
function formatJson(value: object, depth: number, indent = ""): string {
  const entries = Object.entries(value ?? {}).filter(([, member]) => member !== undefined);
  if (depth === 0 || entries.length === 0) return JSON.stringify(value);
  const inner = `${indent}  `;
  const lines = entries.map(([key, member]) => `${inner}${JSON.stringify(key)}: ${formatJson(member, depth - 1, inner)}`);
  return `{\n${lines.join(",\n")}\n${indent}}`;
}

/** Reads what the release has written. Fails if a restart changes that, or if the release cannot do what the tests will ask. */
async function readBack(options: NodeOptions, held: Recording["held"]): Promise<Pick<Recording, "streams" | "responses">> {
  const samples = samplesOf(featuresOf(options.release));
  const responses: Record<string, object> = {};
  await using recovered = await startNode(options);
  const streams = await readAllStreams(recovered);
  for (const { name, feature } of samples) responses[name] = await feature.read(recovered, name, held[name]);
  await recovered.stop("SIGTERM");

  await using restarted = await startNode(options);
  for (const { name, feature } of samples) {
    deepStrictEqual(await feature.read(restarted, name, held[name]), responses[name]);
    await feature.resume?.(restarted, name, held[name]);
  }
  return { streams, responses };
}

async function recordData(release: Release, checkout: string, setup: Setup): Promise<void> {
  await using cleanup = new AsyncDisposableStack();
  const kept = cleanup.use(await makeTemporaryFolder()).path;
  const directory = setup === "node" ? join(kept, "data") : cleanup.use(await makeTemporaryFolder()).path;
  const clock = new ShiftedClock(RECORDING_START_MS);
  const flags: string[] = [];
  if (setup === "cluster") {
    const postgres = cleanup.adopt(await startPostgres(), (server) => server.stop());
    flags.push("--meta-url", await clock.makeDatabase(postgres), "--wal", "meta", "--storage", `1@file://${directory}/objects`);
  }
  const options = { checkout, release, directory, clock, flags };

  const held = await writeRecording(options, join(kept, "backup"));
  const endedAtMs = clock.nowMs();
  const archive = await packDirectory(kept);
  const recording: Recording = { clock: { endedAtMs }, held, ...(await readBack(options, held)) };
  await Bun.write(goldenPath(release, `${setup}.tar.zst`), archive);
  await Bun.write(goldenPath(release, `${setup}.json`), `${formatJson(recording, 2)}\n`);
}

/** Observes twice and fails on any difference, because a fact that depends on timing would make the test flaky. */
async function recordSurface(checkout: string): Promise<void> {
  const first = await observeSurfaces(checkout);
  const second = await observeSurfaces(checkout);
  for (const area of AREAS) {
    const surface: Surface = {};
    for (const subject of Object.keys(first[area]).sort()) {
      const facts = new Set(first[area][subject]);
      const unstable = facts.symmetricDifference(new Set(second[area][subject]));
      if (unstable.size > 0) throw new Error(`facts about "${subject}" differ between two runs: ${[...unstable].join(", ")}`);
      surface[subject] = sortedSet(facts);
    }
    await Bun.write(releasedSurfacePath(area), `${formatJson(surface, 1)}\n`);
  }
}

const [name, ...chosenParts] = process.argv.slice(2);
const release = RELEASES.find((candidate) => candidate.name === name);
if (release === undefined || chosenParts.some((part) => !PARTS.includes(part))) {
  console.error(`usage: bun test/e2e/compatibility/record.ts ${RELEASES.map((each) => each.name).join("|")} [${PARTS.join("|")}]`);
  process.exit(2);
}
// A worker stores the stack of its error, which would put the paths of this checkout into the recording.
Error.stackTraceLimit = 0;
const parts = chosenParts.length === 0 ? PARTS : chosenParts;
using sources = await extractRelease(release.commit);
// The parts mostly wait for the release's timers, so they run together. All must have ended before their sources are removed.
const recordings: Promise<void>[] = [];
if (parts.includes("node")) recordings.push(recordData(release, sources.checkout, "node"));
if (parts.includes("cluster") && release.hasClusterBackup) recordings.push(recordData(release, sources.checkout, "cluster"));
if (parts.includes("surface") && release === RELEASES.at(-1)) recordings.push(recordSurface(sources.checkout));
for (const outcome of await Promise.allSettled(recordings)) {
  if (outcome.status === "fulfilled") continue;
  console.error(outcome.reason);
  process.exitCode = 1;
}
