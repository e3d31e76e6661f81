/** Real nodes of each release are replaced with this checkout's. `test/e2e/cluster/failover/upgrade.test.ts` has the rolling upgrade. */
import { afterAll, beforeAll, describe, setDefaultTimeout, test } from "bun:test";
import { IS_LONG_RUN } from "../../support/long-run.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { extractRelease, featuresOf, isReleaseThere, RELEASES, type Release, type ReleasedSources } from "./release.ts";
import { Deployment, type SetupName } from "./upgrades/deployment.ts";
import {
  backup,
  cleanStop,
  crash,
  frozenOnFiles,
  frozenPeer,
  lostDatabase,
  restoredByRelease,
  type Situation,
  unfinishedExport,
} from "./upgrades/situations.ts";

setDefaultTimeout(600_000);

interface Case {
  readonly setup: SetupName;
  readonly name: string;
  readonly situation: Situation;
  /** @default every release */
  readonly appliesTo?: (release: Release) => boolean;
  /** The release with which the second tier runs it. @default only the long tier runs it */
  readonly sample?: string;
}

const hasExport = (release: Release): boolean => featuresOf(release).includes("files");
/** `--wal meta` came in the same release as the backup of a cluster. */
const hasWalMeta = (release: Release): boolean => release.hasClusterBackup;

const CASES: readonly Case[] = [
  { setup: "a node on files", name: "a clean stop", situation: cleanStop },
  { setup: "a node on files", name: "kill -9", situation: crash },
  { setup: "a node on files", name: "an unfinished export", situation: unfinishedExport, appliesTo: hasExport, sample: "39045c5" },
  { setup: "a node on files", name: "a backup", situation: backup, sample: "a2dadda" },
  { setup: "a node on files", name: "a frozen node that wakes", situation: frozenOnFiles },
  { setup: "a node on a bucket", name: "kill -9", situation: crash },
  { setup: "a node on a bucket", name: "a restore from the mirror", situation: lostDatabase },
  { setup: "a cluster", name: "a clean stop", situation: cleanStop },
  { setup: "a cluster", name: "kill -9", situation: crash, sample: "0.5.0" },
  { setup: "a cluster", name: "an unfinished export", situation: unfinishedExport, appliesTo: hasExport },
  { setup: "a cluster", name: "a backup", situation: backup },
  { setup: "a cluster", name: "a running node that freezes and wakes", situation: frozenPeer, sample: "0.8.0" },
  { setup: "a cluster", name: "its own restore", situation: restoredByRelease, appliesTo: ({ name }) => name === "0.5.0" },
  { setup: "a cluster with --wal meta", name: "kill -9", situation: crash, appliesTo: hasWalMeta, sample: "0.10.0" },
  { setup: "a cluster with local WALs", name: "kill -9", situation: crash },
];

function casesOf(release: Release): Case[] {
  return CASES.filter(({ appliesTo, sample }) => (IS_LONG_RUN ? (appliesTo?.(release) ?? true) : sample === release.name));
}

describeOnPostgres("an upgrade", (postgres) => {
  describeOnMinio("of real nodes", (minio) => {
    describe.skipIf(!isReleaseThere()).each(RELEASES.filter((release) => casesOf(release).length > 0))("from $name", (release) => {
      let sources: ReleasedSources;
      beforeAll(async () => {
        sources = await extractRelease(release.commit);
      });
      afterAll(() => sources[Symbol.dispose]());

      for (const { setup, name, situation } of casesOf(release)) {
        test(`${setup} loses nothing after ${name}`, async () => {
          await using deployment = await Deployment.create({ postgres: postgres(), minio: minio() }, setup);
          await situation(deployment, { ...release, ...sources });
        });
      }
    });
  });
});
