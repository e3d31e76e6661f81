import type { PostgresStore, PostgresStoreOptions } from "./postgres-store.ts";

/** Opens a Postgres store. The driver is imported lazily, so that commands that do not use Postgres do not load it. */
export async function openPostgresStore(options: PostgresStoreOptions): Promise<PostgresStore> {
  const { PostgresStore } = await import("./postgres-store.ts");
  return new PostgresStore(options);
}
