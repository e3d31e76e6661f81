/**
 * What may keep a node from starting or running well, found out before it starts or while it runs, without changing
 * anything: no file is made, nothing of a running node is locked or asked for more than an answer. In a bucket a small
 * object is created and deleted, since there is no other way to know whether that works.
 *
 * - `directories.ts`: folders, free space, file systems, and whether a node runs on them.
 * - `buckets.ts`: buckets, credentials, and the store's clock.
 * - `database.ts`: the database.
 * - `metadata.ts`: the snapshot and the command log in it.
 * - `stores.ts`: whether the stores are those of this database, and allow a new one where there is none.
 * - `ports.ts`: the listeners' addresses.
 * - `system.ts`: open files, and the clock.
 */
import { join } from "node:path";
import { findUnreachable, type Settings } from "../config/settings.ts";
import type { Clock } from "../lib/clock.ts";
import { examineBuckets } from "./buckets.ts";
import { examineDatabase } from "./database.ts";
import { examinePlaces, findHolder } from "./directories.ts";
import type { Finding } from "./finding.ts";
import { examinePorts, isNodeOf } from "./ports.ts";
import { examineIdentity, examineMissing } from "./stores.ts";
import { examineClock, examineOpenFiles, readClocks } from "./system.ts";

/** Findings as they come. `settings`: of the node that is to run, or runs. */
export async function* examine(settings: Settings, clock: Clock): AsyncGenerator<Finding, void, undefined> {
  const before = readClocks(clock);
  const lockFolder = lockFolderOf(settings);
  const holder = lockFolder === null ? null : await findHolder(lockFolder);
  yield* examinePlaces(settings, holder);
  yield* examineBuckets(settings, clock);
  const { findings, lastWriteMs, clusterIdentity, lack } = await examineDatabase(settings.metadata, clock);
  const missing = lack === null ? null : await examineMissing(lack, settings, clock);
  const other = lack !== null || clusterIdentity === null ? null : await examineIdentity(clusterIdentity, settings, clock);
  const misfit = missing ?? other;
  if (misfit === null) yield* findings;
  else yield misfit;
  // No node runs on a database that is not there.
  const isRunning = lockFolder === null && lack === null ? await isNodeOf(settings, clusterIdentity) : holder?.isAlive === true;
  yield* examinePorts(settings, isRunning);
  const unreachable = findUnreachable(settings);
  if (unreachable !== null) yield { level: "warn", what: "advertised address", detail: unreachable };
  yield await examineOpenFiles();
  yield examineClock(before, readClocks(clock), lastWriteMs);
}

/** A node locks the folder of its WAL, or that of its id beside the database (`node-id-lock.ts`); null: none at all. */
function lockFolderOf({ metadata, nodeId, wal }: Settings): string | null {
  if (wal.kind === "local") return wal.directory;
  return metadata.kind === "sqlite-file" ? join(`${metadata.path}.nodes`, String(nodeId)) : null;
}
