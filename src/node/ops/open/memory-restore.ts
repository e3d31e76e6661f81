/**
 * Restores an image's database into memory, turns its WALs into data objects there, and replaces its tokens.
 *
 * The database's clock goes on from the moment of the backup, so that deadlines, leases and ages are as they were then.
 */

import { type GroupFlags, ROOT_SCOPE, type Scope } from "../../../domain/auth/scope.ts";
import { formatToken, generateToken, type Token } from "../../../domain/auth/token-format.ts";
import type { SqlStore } from "../../../io/sql/sql-store.ts";
import { SQLITE_MEMORY_PATH } from "../../../io/sql/sqlite/open.ts";
import { SqliteStore } from "../../../io/sql/sqlite/sqlite-store.ts";
import type { MemoryObjectStore } from "../../../io/storage/memory-object-store.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import { MetadataLog } from "../../../metadata/metadata-log.ts";
import type { View } from "../../../metadata/state/view.ts";
import { verifierOf } from "../../../services/auth/verifier.ts";
import { importDump } from "../backup/capture/dump.ts";
import type { Image } from "../backup/core/archive-format.ts";
import type { CopyDeps } from "../backup/core/setup.ts";
import { recoverNodes } from "../restore/recover-nodes.ts";
import { propose } from "../restore/registrations.ts";

const TOKEN_ID = "backup";
const CONCURRENT_REVOCATIONS_MAX = 256;

const READ_ONLY: GroupFlags = { read: true, write: false };
/** It has `view` instead of `read`, which could also receive a queue's jobs and commit a group's offsets. */
const VIEWER_SCOPE: Scope = {
  ...ROOT_SCOPE,
  groups: { stream: { read: false, write: false }, tokens: READ_ONLY, admin: READ_ONLY },
  ops: ["view", "head", "list"],
};

export interface MemoryRestore {
  readonly sql: SqlStore;
  /** The data objects with the records of the WALs. */
  readonly recovered: MemoryObjectStore;
  readonly token: string;
  /** No node has had this id. A known one may have been drained or removed. */
  readonly freeNodeId: number;
}

/** `opened` closes the database. Verifies the image's database as a node's start does. */
export async function restoreInMemory(deps: CopyDeps, image: Image, opened: AsyncDisposableStack): Promise<MemoryRestore> {
  const { clock, random, log } = deps;
  const clockLagMs = Math.max(0, clock.nowMs() - image.atMs);
  const sql = opened.adopt(new SqliteStore({ path: SQLITE_MEMORY_PATH, clock, clockLagMs }), (store) => store.close());
  await importDump(sql, image.database);
  const onFatal = (error: unknown): void => log.error("failed to apply the backup's metadata", { error });
  const metadata = await MetadataLog.open({ store: sql, clock, random, logger: log, onFatal });
  try {
    const token = generateToken(TOKEN_ID, random);
    const recovered = await recoverNodes(deps, metadata, image.segments, null, () => replaceTokens(metadata, token));
    return {
      sql,
      recovered,
      token: formatToken(token),
      freeNodeId: findFreeNodeId(metadata.view),
    };
  } finally {
    await metadata.stop();
  }
}

/** A stored token may have been revoked since the backup, and `anonymous` would admit every user of this machine. */
async function replaceTokens(metadata: MetadataLog, { id, secret }: Token): Promise<void> {
  await mapConcurrently([...metadata.view.tokens()], CONCURRENT_REVOCATIONS_MAX, (stored) =>
    propose(metadata, { type: "revoke_token", id: stored.id, verifier: stored.verifier }),
  );
  await propose(metadata, { type: "issue_token", token: { id, verifier: verifierOf(secret), scope: VIEWER_SCOPE, issuedBy: "" } });
}

function findFreeNodeId(view: View): number {
  let nodeId = 1;
  while (view.node(nodeId) !== null) nodeId += 1;
  return nodeId;
}
