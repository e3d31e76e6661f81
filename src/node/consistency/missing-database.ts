/**
 * Detects a missing or empty database whose stores already contain data. A new database would not know that data, so the node would
 * refuse to start (`consistency-check.ts`). The new file would also be in the way of the right one, so this check runs before a
 * database is created.
 */

import { isPicoError, PicoError } from "../../lib/errors.ts";
import type { Settings } from "../config/settings.ts";
import { type RetryDeps, retryAtStartup } from "../retries/startup-retry.ts";
import { CLUSTER_ARTIFACTS, type ClusterStores } from "./cluster-artifacts.ts";
import { storeTakenRemedy } from "./first-marker.ts";

export interface ExistingStores extends ClusterStores {
  /** The node mirrors its command log, and therefore rejects the mirror of another database. */
  readonly isMirrored: boolean;
}

type DatabaseKind = Settings["metadata"]["kind"];
type ArtifactKind = keyof typeof CLUSTER_ARTIFACTS;

/** Existing cluster data that a new database would not know about. */
export interface ClusterArtifact {
  /** For example `s3://bucket holds picomq/data/…`. */
  readonly what: string;
  /** True if there is a mirror from which the database can be restored. */
  readonly isRestorable: boolean;
  readonly kind: ArtifactKind;
}

/** The database that the node is configured to use. */
export interface ExpectedDatabase {
  /** The message to use if it is missing, for example `there is no database at data/meta.db`. */
  readonly absence: string;
  readonly kind: DatabaseKind;
  readonly isMissing: () => Promise<boolean>;
}

/**
 * Throws `corrupt` if the database is missing but the stores contain data, and `unavailable` if the node is stopping. Waits for
 * unreachable stores. Writes nothing.
 */
export async function assertDatabaseNotMissing(database: ExpectedDatabase, stores: ExistingStores, deps: RetryDeps): Promise<void> {
  const { isMissing } = database;
  if (!(await isMissing())) return;
  const warning = "there is no database yet and the store cannot be checked for existing data; retrying";
  await retryAtStartup(deps, { warning, isRetryable: (error) => isPicoError(error, "storage_failed") }, async () => {
    const artifact = await findArtifact(stores);
    // Another process may have created the database and its first objects in the meantime.
    if (artifact === null || !(await isMissing())) return;
    throw new PicoError("corrupt", `${describeMissing(database, artifact, stores.clusterId)}. Nothing was created or changed`, {
      where: "the database",
    });
  });
}

/** Returns null if it is safe to create a new database. Store errors are rethrown. */
export async function findArtifact(stores: ExistingStores): Promise<ClusterArtifact | null> {
  for (const kind of Object.keys(CLUSTER_ARTIFACTS) as ArtifactKind[]) {
    // A leftover mirror is harmless if mirroring is off.
    if (kind === "mirror" && !stores.isMirrored) continue;
    const what = await CLUSTER_ARTIFACTS[kind](stores);
    if (what === null) continue;
    return { what, isRestorable: (await CLUSTER_ARTIFACTS.mirror(stores)) !== null, kind };
  }
  return null;
}

/** Formats the error message. */
export function describeMissing(
  database: Pick<ExpectedDatabase, "absence" | "kind">,
  { what, isRestorable, kind }: ClusterArtifact,
  clusterId: string,
): string {
  const { absence } = database;
  if (kind === "firstStart")
    return `${absence}, but ${what}, so a node with another database has used this store. ${storeTakenRemedy(clusterId)}`;
  if (kind === "restoreClaim") {
    const remedy = "Wait for that command, or run it again if it was interrupted; to start empty instead, choose other locations";
    return `${absence}, and ${what}, which marks an unfinished restore or backup. ${remedy}`;
  }
  const rebuild =
    database.kind === "postgres"
      ? "stop all nodes, and rebuild the database by running pico restore with the same flags"
      : "stop the old node if it is still running, and rebuild the database by running pico restore with the same flags";
  const remedy = isRestorable ? rebuild : "put the database back, or restore a backup";
  return `${absence}, but ${what}, which a new database would not know about. If that data belongs to this node, ${remedy}; otherwise choose other locations with --data-dir, --meta-url, --storage or --cluster-id`;
}
