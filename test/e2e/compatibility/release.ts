/** The table of releases, and their sources. */
import { mkdtempSync, rmSync, symlinkSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { FLOOR_RELEASE } from "../../../src/metadata/commands/floor.ts";
import { allowSkip } from "../../support/allow-skip.ts";
import { installBun } from "../../support/other-bun.ts";
import { bunOf, THIS_CHECKOUT } from "./checkout.ts";
import type { FeatureName } from "./features/table.ts";

export interface Release {
  /** Also the name of its folder in `golden/`. The releases before 0.4.0 are known by their commits. */
  readonly name: string;
  readonly commit: string;
  /** What its recordings have beyond those of the release before. */
  readonly adds: readonly FeatureName[];
  /** What its backup of a node on files leaves out, besides exported files and the cluster's secret. */
  readonly directoryBackupOmits: readonly FeatureName[];
  /** True if that backup is made as a restore into a directory, so that the members of its groups must join again. */
  readonly isDirectoryBackupRestored?: boolean;
  readonly hasClusterBackup: boolean;
}

/** Oldest first. `npm run release:record` adds a row, and records it. */
export const RELEASES = [
  { name: "a2dadda", commit: "a2dadda", adds: [], directoryBackupOmits: [], hasClusterBackup: false },
  {
    name: "39045c5",
    commit: "39045c5",
    adds: ["tokens", "signatures", "topics", "groups", "subscriptions", "payloads", "files", "kafka", "kafkaGroups"],
    directoryBackupOmits: [],
    hasClusterBackup: false,
  },
  {
    name: "717123b1",
    commit: "717123b1",
    adds: ["tokenLimits", "subjects", "sqsKeys", "queues", "sqs", "transactions", "compaction", "tables"],
    directoryBackupOmits: ["tables"],
    hasClusterBackup: false,
  },
  {
    name: "0.4.0",
    commit: "24d96b59",
    adds: ["viewTokens", "jobs", "schedules", "queueLimits", "consumerProtocol", "exactColumns", "schemaFormats"],
    directoryBackupOmits: ["tables", "exactColumns"],
    hasClusterBackup: true,
  },
  {
    name: "0.5.0",
    commit: "22541b7e",
    adds: ["changedWebhooks", "lastRuns", "mixedGroups", "queueHistory", "sharedPatterns"],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.6.0",
    commit: "5a39713a",
    adds: ["copiedRecords", "creationTimes", "decodingOptions", "movedSteps", "parquetFiles", "protection", "relays", "steps"],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.7.0",
    commit: "b9b962a2",
    adds: [
      "childJobs",
      "finalExports",
      "finishedJobs",
      "formerColumns",
      "formerGroupNames",
      "holds",
      "interruptedJobs",
      "outputTtl",
      "senders",
      "stepMarks",
      "stoppedChats",
      "thinning",
      "waitingEndings",
    ],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.8.0",
    commit: "65473187",
    adds: [
      "fairQueues",
      "httpMemberChanges",
      "inlineRecords",
      "outputPatterns",
      "packs",
      "relativeCronDays",
      "stepSummaries",
      "waitingSummaries",
    ],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.9.0",
    commit: "bb56f73f",
    adds: ["columnMarks", "keptRemains", "lostJobs", "moveBatches", "parkedRecords", "repeatedReports", "replacedSignals"],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.10.0",
    commit: "a2f13517",
    adds: [
      "childReruns",
      "commitsWithoutJoin",
      "hiddenErrors",
      "keyLimits",
      "leaseRequests",
      "manualRuns",
      "reruns",
      "sqsAttempts",
      "userTokens",
      "wakeCycles",
    ],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
  {
    name: "0.11.0",
    commit: "f0d59ce7",
    adds: [
      "addressedJobs",
      "adoptedColumnNames",
      "defaultSources",
      "erasures",
      "eventTimes",
      "failedSteps",
      "jobIds",
      "keptCalls",
      "manyProducers",
      "prefixedColumns",
      "producerKeys",
      "signedRights",
      "stepReports",
      "streamRights",
      "waitingErasures",
      "wholeErrors",
      "wideningColumns",
    ],
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  },
] as const satisfies readonly Release[];

const FIRST_RELEASE = RELEASES[0].commit;
/** The release whose programs work with this checkout, and whose nodes can run together with its nodes. */
export const FLOOR_COMMIT = commitOf(FLOOR_RELEASE);

export const RELEASE_MISSING = `the git history lacks the released commit ${FIRST_RELEASE}; use a full clone`;

export function commitOf(name: string): string {
  const release = RELEASES.find((candidate) => candidate.name === name);
  if (release === undefined) throw new Error(`the table of releases lacks ${name}; record that release first`);
  return release.commit;
}

export function releasesBefore(release: Release): Release[] {
  const index = RELEASES.findIndex(({ name }) => name === release.name);
  return RELEASES.slice(0, index);
}

export function isBeforeFloor(release: Release): boolean {
  return releasesBefore(release).length < RELEASES.findIndex(({ name }) => name === FLOOR_RELEASE);
}

export function featuresOf(release: Release): FeatureName[] {
  return [...releasesBefore(release), release].flatMap(({ adds }) => adds);
}

export function goldenPath(release: Release, file: string): string {
  return join(import.meta.dir, "golden", release.name, file);
}

export interface ReleasedSources extends Disposable {
  readonly checkout: string;
  /** The command that runs the release's `pico`. */
  readonly program: readonly string[];
}

/** The later releases descend from the first, so a history that has the first has them all. Throws instead of returning false if `CI` is set. */
export function isReleaseThere(): boolean {
  const command = ["git", "cat-file", "-e", `${FIRST_RELEASE}^{commit}`];
  const isThere = Bun.which("git") !== null && Bun.spawnSync(command, { cwd: THIS_CHECKOUT }).success;
  if (!isThere) allowSkip(RELEASE_MISSING);
  return isThere;
}

/** Extracts the sources of a release from the git history. They run with the release's own Bun, and this checkout's packages. */
export async function extractRelease(commit: string = FIRST_RELEASE): Promise<ReleasedSources> {
  if (!isReleaseThere()) throw new Error(RELEASE_MISSING);
  const directory = mkdtempSync(join(tmpdir(), "pico-release-"));
  // The first releases have no `clients`.
  const listed = await Bun.$`git -C ${THIS_CHECKOUT} ls-tree --name-only ${commit} src public clients package.json tsconfig.json`.text();
  await Bun.$`git -C ${THIS_CHECKOUT} archive ${commit} ${listed.trim().split("\n")} | tar -x -C ${directory}`;
  symlinkSync(join(THIS_CHECKOUT, "node_modules"), join(directory, "node_modules"));
  const { engines } = (await Bun.file(join(directory, "package.json")).json()) as { engines: { bun: string } };
  symlinkSync(await installBun(engines.bun), bunOf(directory));
  return {
    checkout: directory,
    program: [bunOf(directory), join(directory, "src/cli/main.ts")],
    [Symbol.dispose]: () => rmSync(directory, { recursive: true, force: true }),
  };
}
