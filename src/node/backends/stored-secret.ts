/** Reads the cluster secret from outside a node. */
import { existsSync } from "node:fs";
import { openPostgresStore } from "../../io/sql/postgres/open.ts";
import { CLUSTER_SECRET_BYTES } from "../../io/sql/sql-store.ts";
import { ReadOnlySqliteSource } from "../../io/sql/sqlite/read-only-source.ts";
import type { Clock } from "../../lib/clock.ts";
import { type Random, randomHex } from "../../lib/random.ts";
import type { MetadataSettings } from "../config/settings.ts";

/** Returns null if no node has started on the database. Throws the database's errors. */
export async function readStoredSecret(metadata: MetadataSettings, clock: Clock, random: Random): Promise<string | null> {
  if (metadata.kind === "sqlite-memory") return null;
  if (metadata.kind === "sqlite-file") {
    if (!existsSync(metadata.path)) return null;
    return new ReadOnlySqliteSource(metadata.path).readSecret();
  }
  const store = await openPostgresStore({ config: metadata.config, clock, random, onWarning: () => {} });
  try {
    return (await store.schemaVersion()) === null ? null : await store.clusterSecret(randomHex(random, CLUSTER_SECRET_BYTES));
  } finally {
    await store.close();
  }
}
