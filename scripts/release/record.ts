/**
 * Records the current commit as the release that package.json names, for the tests in `test/e2e/compatibility`.
 *
 *   npm run release:record
 *
 * It adds the release's row to their table, with the features that no earlier row has. If the row exists, its commit is recorded again.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { version } from "../../package.json";
import { FEATURE_NAMES } from "../../test/e2e/compatibility/features/table.ts";
import { RELEASES, type Release } from "../../test/e2e/compatibility/release.ts";
import { ROOT } from "./platforms.ts";

const TABLE_FILE = join(ROOT, "test/e2e/compatibility/release.ts");
const TABLE_END = "] as const satisfies readonly Release[];";

async function addRow(earlier: readonly Release[]): Promise<void> {
  const changes = await Bun.$`git status --porcelain -- src public package.json`.cwd(ROOT).text();
  if (changes !== "") {
    console.error(`release: only committed code is recorded; commit these changes first:\n${changes}`);
    process.exit(1);
  }
  const recorded = new Set(earlier.flatMap(({ adds }) => adds));
  const row: Release = {
    name: version,
    commit: (await Bun.$`git rev-parse --short=8 HEAD`.cwd(ROOT).text()).trim(),
    adds: FEATURE_NAMES.filter((name) => !recorded.has(name)),
    directoryBackupOmits: [],
    isDirectoryBackupRestored: true,
    hasClusterBackup: true,
  };
  writeFileSync(TABLE_FILE, readFileSync(TABLE_FILE, "utf8").replace(TABLE_END, `${JSON.stringify(row, null, 2)},\n${TABLE_END}`));
  await Bun.$`${process.execPath} run --bun biome format --write ${TABLE_FILE}`.cwd(ROOT).quiet();
}

const releases: readonly Release[] = RELEASES;
if (!releases.some(({ name }) => name === version)) await addRow(releases);
// A new process reads the new row.
const recorder = Bun.spawn([process.execPath, "test/e2e/compatibility/record.ts", version], { cwd: ROOT, stdio: ["ignore", 1, 2] });
process.exitCode = await recorder.exited;
if (process.exitCode === 0) console.log(`recorded ${version}; run \`npm test -- test/e2e/compatibility\`, and commit that directory`);
