/** Decides whether a server's commits survive a power failure. */
import type { PostgresConfig } from "./config.ts";

/**
 * An SQL expression that is true on Neon. Any server accepts a setting named `neon.timeline_id` as a placeholder, but `pg_settings`
 * lists it only if Neon's library has defined it. The value is empty unless the server runs on Neon's storage.
 */
export const POSTGRES_IS_NEON =
  "EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'neon.timeline_id' AND context = 'postmaster' AND setting <> '')";

/** Why a power failure would lose commits. Both fields are parts of messages. */
export interface DurabilityRisk {
  /** Follows "runs with". */
  readonly settings: string;
  readonly remedy: string;
}

export interface ServerDurability {
  readonly isFsyncOn: boolean;
  readonly isNeon: boolean;
}

/** Returns null if commits are durable. Neon never syncs its server's disk. A commit waits for Neon's storage, as it would for a standby. */
export function findDurabilityRisk({ isFsyncOn, isNeon }: ServerDurability, config: PostgresConfig): DurabilityRisk | null {
  if (isFsyncOn) return null;
  if (!isNeon) return { settings: "fsync = off", remedy: "set fsync = on" };
  if (config.synchronousCommit !== "local") return null;
  return {
    settings: "fsync = off and synchronousCommit=local",
    remedy: "remove synchronousCommit=local from the database URL, so that commits wait for Neon's storage",
  };
}

/** Says why a WAL is refused, and what to do about it. */
export function describeUnsafeWal(database: string, { settings, remedy }: DurabilityRisk): string {
  return (
    `${database} runs with ${settings}, so a power failure would lose acknowledged records; ${remedy}, ` +
    "or accept the risk with allowUnsafe=true, as in --wal 'meta?allowUnsafe=true'"
  );
}
