/** Reads a cluster's whole database at one moment, and writes it into an empty database in one transaction. */

import type { RegistrationName } from "../../../domain/identity/registration.ts";
import type { Clock } from "../../../lib/clock.ts";
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { DatabaseDump, LogRow, SnapshotRow } from "../sql-store.ts";
import { formatPostgresLocation, type PostgresConfig } from "./config.ts";
import { hasPostgresTable, preparePostgresSchema, readPostgresSchema } from "./schema.ts";
import { PostgresSession, type PostgresTransaction, type TransactionKind } from "./session.ts";
import { importIntoPostgres, readPostgresSnapshot } from "./snapshot.ts";

/** The WAL in the same database, at the moment of the dump. */
export interface DumpedWal {
  /** Null if the cluster has never had its WAL there. */
  readonly identity: string | null;
  read(registration: RegistrationName, above: number): Promise<Map<number, Uint8Array>>;
}

const SELECT_LOG = `
  SELECT log_index AS index, at_ms AS "atMs", row_id AS "rowId", node_id AS "nodeId", node_epoch AS "nodeEpoch", batch, payload
  FROM pico.log WHERE log_index >= $1 ORDER BY log_index LIMIT 100`;

/** A page has at least one segment, and is otherwise small enough for the timeout of a statement. */
const SELECT_SEGMENTS = `
  SELECT number, bytes FROM (
    SELECT number, bytes, sum(octet_length(bytes)) OVER (ORDER BY number) - octet_length(bytes) AS bytes_before FROM pico.wal_segments
    WHERE cluster_id = $1 AND node_id = $2 AND node_epoch = $3 AND number > $4 ORDER BY number LIMIT 1000) AS page
  WHERE bytes_before < ${2 * MIB} ORDER BY number`;

/** Calls `use` inside the transaction, which blocks no node. Throws `settings` if no cluster has used the database. */
export function dumpPostgres<Result>(
  { config, clock, clusterId }: { readonly config: PostgresConfig; readonly clock: Clock; readonly clusterId: string },
  use: (dump: DatabaseDump, wal: DumpedWal) => Promise<Result>,
): Promise<Result> {
  return transact(config, clock, "read", async (transaction) => {
    const schema = await readPostgresSchema(transaction);
    if (schema === null) {
      throw new PicoError("settings", `${formatPostgresLocation(config)} holds no cluster; check --meta-url`, { isStartup: true });
    }
    const snapshotRows: SnapshotRow[] = [];
    const snapshotHead = await readPostgresSnapshot(transaction, (rows) => void snapshotRows.push(...rows));
    const logRows: LogRow[] = [];
    for (let from = snapshotHead.index; ; from = (logRows.at(-1)?.index ?? 0) + 1) {
      const rows = await transaction.query<Omit<LogRow, "proposer"> & RegistrationName>(SELECT_LOG, [from]);
      if (rows.length === 0) break;
      for (const { nodeId, nodeEpoch, ...row } of rows) logRows.push({ ...row, proposer: { nodeId, nodeEpoch } });
    }
    return use({ clusterIdentity: schema.clusterIdentity, snapshotHead, snapshotRows, logRows }, await openWal(transaction, clusterId));
  });
}

async function openWal(transaction: PostgresTransaction, clusterId: string): Promise<DumpedWal> {
  const [found] = (await hasPostgresTable(transaction, "wal_identities"))
    ? await transaction.query<{ identity: string }>("SELECT identity FROM pico.wal_identities WHERE cluster_id = $1", [clusterId])
    : [];
  const read: DumpedWal["read"] = async ({ nodeId, nodeEpoch }, above) => {
    const segments = new Map<number, Uint8Array>();
    for (let last: number | undefined = above; last !== undefined; ) {
      const parameters: (string | number)[] = [clusterId, nodeId, nodeEpoch, last];
      const rows = await transaction.query<{ number: number; bytes: Uint8Array }>(SELECT_SEGMENTS, parameters);
      for (const { number, bytes } of rows) segments.set(number, bytes);
      last = rows.at(-1)?.number;
    }
    return segments;
  };
  return { identity: found?.identity ?? null, read };
}

/** Throws `settings` if a cluster has used the database. With null, it only checks that. */
export function restorePostgres(config: PostgresConfig, clock: Clock, dump: DatabaseDump | null): Promise<void> {
  return transact(config, clock, "write", async (transaction) => {
    const isEmpty = (await readPostgresSchema(transaction)) === null;
    // A node that starts just now creates the schema with another identity.
    if (!isEmpty || (dump !== null && (await preparePostgresSchema(transaction, dump.clusterIdentity)) !== dump.clusterIdentity)) {
      const problem = `${formatPostgresLocation(config)} already holds a cluster, which a restore never replaces`;
      throw new PicoError("settings", `${problem}; give --meta-url an empty database`, { isStartup: true });
    }
    if (dump !== null) await importIntoPostgres(transaction, dump);
  });
}

async function transact<Result>(
  config: PostgresConfig,
  clock: Clock,
  kind: TransactionKind,
  body: (transaction: PostgresTransaction) => Promise<Result>,
): Promise<Result> {
  const session = await PostgresSession.open({ config, clock });
  const operation = { name: kind === "read" ? "the backup" : "the restore", mayCommit: kind === "write" };
  return session.transaction(operation, kind, body).finally(() => session.close());
}
