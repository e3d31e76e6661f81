/** The backups that each release made can be opened, years after their streams have expired. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { open, snapshotOf } from "../../node/ops/open/opened.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { EXPIRED_STREAMS, readAllStreams } from "./fixture/read-streams.ts";
import { extractRecording, type Setup } from "./fixture/recording.ts";
import { RELEASES, type Release } from "./release.ts";

setDefaultTimeout(300_000);

const HOUR_MS = 3_600_000;

const BACKUPS = RELEASES.flatMap((release): [string, Setup, Release][] => {
  const setups: Setup[] = release.hasClusterBackup ? ["node", "cluster"] : ["node"];
  return setups.map((setup) => [release.name, setup, release]);
});

test.each(BACKUPS)("a backup by %s of a %s has every stream as the release read it, and stays unchanged", async (_, setup, release) => {
  await using folder = await makeTemporaryFolder();
  const recording = await extractRecording(release, setup, folder.path);
  const before = snapshotOf(folder.path);
  await using opened = await open(join(folder.path, "backup"));
  expect(opened.warnings).toEqual([]);

  const server = { pico: opened.endpoint, ds: `http://${opened.node.addresses.durableStreams}` };
  const streams = await readAllStreams(server, { authorization: `Bearer ${opened.token}` });
  expect(Object.keys(streams)).toEqual(Object.keys(recording.streams));
  expect(Object.keys(streams)).toEqual(expect.arrayContaining(EXPIRED_STREAMS));
  expect(streams).toMatchObject(recording.streams);

  // The new token has the time of the database's clock, which goes on from the backup.
  const { tokens } = await (await opened.request(`http://${opened.node.addresses.admin}/admin/tokens`)).json();
  expect(tokens).toHaveLength(1);
  for (const timeMs of [opened.atMs, tokens[0].createdAtMs]) expect(Math.abs(timeMs - recording.clock.endedAtMs)).toBeLessThan(HOUR_MS);
  await opened.close();
  expect(snapshotOf(folder.path)).toEqual(before);
});
