/**
 * Finds problems that could keep a node from starting or running well. It can run before or alongside the node and changes nothing:
 * it creates no files, keeps no locks and sends the node only read-only requests. The exception is a bucket, where it creates and
 * deletes a small object, because nothing else shows whether writes work.
 *
 * - `directories.ts`: directories, file systems, and whether a node is running on them.
 * - `space.ts`: their free space.
 * - `buckets.ts`: buckets, credentials, and the store's clock.
 * - `database.ts`: the database.
 * - `database-address.ts`: whether it has moved, or may be a clone.
 * - `metadata.ts`: the snapshot and the command log in it.
 * - `stores.ts`: whether the stores are empty if the database is missing, and whether the cluster id is right.
 * - `start-checks.ts`: whether the database and the stores belong together, with the checks of a start.
 * - `wal.ts`: the cost of a WAL in a bucket, and the durability of one in Postgres.
 * - `wal-table.ts`: long transactions that bloat a WAL in Postgres.
 * - `outbox.ts`: the application's database, its tables and the rights on them.
 * - `ports.ts`: the listeners' addresses.
 * - `tls.ts`: the certificate, its key and the trusted roots.
 * - `oidc.ts`: the OpenID Connect provider's discovery document and keys.
 * - `system.ts`: open files, and the clock.
 *
 * `user-token.ts` runs instead of these, for the token of one user.
 */

import { join } from "node:path";
import { createHostNetwork } from "../../../io/host-network.ts";
import { findDirectoryHolder } from "../../../io/storage/file/fs-wal-directory.ts";
import type { Clock } from "../../../lib/clock.ts";
import { readClocks } from "../../../lib/clock-reading.ts";
import { automaticRangeWarning } from "../../config/node-id.ts";
import { authWarning, formatListenAddress, type Settings, schemeOf, unreachableAddressWarning } from "../../config/settings.ts";
import { unservedAddressWarnings } from "../../config/unserved-addresses.ts";
import { checkBuckets } from "./buckets.ts";
import { checkDatabase } from "./database.ts";
import { checkDatabaseAddress } from "./database-address.ts";
import { checkDirectories } from "./directories.ts";
import type { Finding } from "./finding.ts";
import { checkOutbox } from "./outbox.ts";
import { checkPorts, isNodeOf } from "./ports.ts";
import { checkStart } from "./start-checks.ts";
import { checkIdentity, checkMissingDatabase } from "./stores.ts";
import { checkClock, checkMemory, checkOpenFiles } from "./system.ts";
import { checkTls } from "./tls.ts";
import { checkWal } from "./wal.ts";

/** Yields findings as the checks finish. `settings` are those of the node to check. */
export async function* runChecks(settings: Settings, clock: Clock): AsyncGenerator<Finding, void, undefined> {
  const before = readClocks(clock);
  const lockDirectory = lockDirectoryOf(settings);
  const holder = lockDirectory === null ? null : findDirectoryHolder(lockDirectory);
  yield* checkDirectories(settings, holder);
  yield* checkBuckets(settings, clock);
  const { findings, lastWriteMs, clusterIdentity, absence } = await checkDatabase(settings.metadata, clock);
  const missing = absence === null ? null : await checkMissingDatabase(absence, settings, clock);
  const other = absence !== null || clusterIdentity === null ? null : await checkIdentity(clusterIdentity, settings, clock);
  const mismatch = missing ?? other;
  if (mismatch === null) yield* findings;
  else yield mismatch;
  const isLogReadable = clusterIdentity !== null && hasNoFailure(findings);
  const address = isLogReadable && absence === null ? await checkDatabaseAddress(settings, clock) : [];
  yield* address;
  // No node can be running on a missing database.
  const isRunning = lockDirectory === null && absence === null ? await isNodeOf(settings, clusterIdentity) : holder?.isAlive === true;
  // A store in a running node's memory cannot be seen from here.
  const isStoreVisible = settings.storage.kind !== "memory" || isRunning !== true;
  if (isLogReadable && mismatch === null && hasNoFailure(address) && isStoreVisible) {
    yield await checkStart({ settings, clock, clusterIdentity, isRunning: isRunning === true });
  }
  yield* await checkWal(settings, clock);
  yield* checkOutbox(settings, clock);
  yield* checkPorts(settings, isRunning);
  const unreachable = unreachableAddressWarning(settings);
  if (unreachable !== null) yield { level: "warn", what: "advertised address", detail: unreachable };
  for (const detail of await unservedAddressWarnings(settings, createHostNetwork(clock))) {
    yield { level: "warn", what: "advertised address", detail };
  }
  yield* checkTls(settings, clock.nowMs());
  const plainText = authWarning(settings);
  if (plainText !== null) yield { level: "warn", what: "TLS", detail: plainText };
  const oidc = settings.auth?.oidc;
  if (oidc !== undefined) yield* await (await import("./oidc.ts")).checkOidc(oidc, clock);
  yield* checkNodeId(settings);
  yield checkMemory(settings);
  yield await checkOpenFiles();
  yield checkClock(before, readClocks(clock), lastWriteMs);
}

function hasNoFailure(findings: readonly Finding[]): boolean {
  return findings.every(({ level }) => level !== "fail");
}

/** Shows an automatic node's advertised URLs, because it may have found them itself. */
function checkNodeId(settings: Settings): readonly Finding[] {
  const what = "node id";
  const warning = automaticRangeWarning(settings);
  if (warning !== null) return [{ level: "warn", what, detail: warning }];
  if (settings.isNodeIdAutomatic !== true) return [];
  const listeners = [settings.pico, settings.durableStreams].filter((listener) => listener !== null);
  const urls = listeners.map(({ advertisedUrl, listen }) => advertisedUrl ?? `${schemeOf(settings)}://${formatListenAddress(listen)}`);
  return [{ level: "ok", what, detail: `chosen at startup; other nodes must reach this one at ${urls.join(" and ")}` }];
}

/** Returns the directory that a node locks: its WAL directory, or its node id directory (`node/backends/node-id-lock.ts`). Null if neither. */
function lockDirectoryOf({ metadata, nodeId, wal }: Settings): string | null {
  if (wal.kind === "local") return wal.directory;
  return metadata.kind === "sqlite-file" ? join(`${metadata.path}.nodes`, String(nodeId)) : null;
}
