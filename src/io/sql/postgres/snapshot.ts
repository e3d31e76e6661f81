/** Reads, writes and imports snapshots in Postgres. Each operation is a multi-statement transaction. */
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { ImportPart, LogRow, SnapshotHead, SnapshotRow, SnapshotWrite } from "../sql-store.ts";
import { SNAPSHOT_PAGE_ROWS } from "../sqlite/limits.ts";
import type { PostgresTransaction } from "./session.ts";
import { arrayLiteral, integer } from "./values.ts";

/** Limits on the rows and bytes written per statement. A single row always fits. */
const POSTGRES_WRITE_ROWS = 1000;
const POSTGRES_WRITE_BYTES = 4 * MIB;

interface HeadColumns {
  readonly snapshot_index: number;
  readonly row_id: string;
  readonly row_count: number;
  readonly row_sum: string;
}

const SELECT_HEAD = "SELECT snapshot_index, row_id, row_count, row_sum FROM pico.snapshot_head";

/** Reads the head and rows consistently. Fetches the next page only after `onRows` has finished with the previous one. */
export async function readPostgresSnapshot(
  transaction: PostgresTransaction,
  onRows: (rows: readonly SnapshotRow[], head: SnapshotHead) => void | Promise<void>,
): Promise<SnapshotHead> {
  const head = toHead(await transaction.query<HeadColumns>(SELECT_HEAD));
  // Make every read of a snapshot return rows in the same order, so that an interrupted copy can be repeated exactly.
  await transaction.query("SET LOCAL synchronize_seqscans = off");
  await transaction.query("DECLARE snapshot NO SCROLL CURSOR FOR SELECT key, value FROM pico.snapshot_rows");
  for (;;) {
    const rows = await transaction.query<SnapshotRow>(`FETCH ${SNAPSHOT_PAGE_ROWS} FROM snapshot`);
    if (rows.length === 0) return head;
    await onRows([...rows], head);
  }
}

/** Returns false if another snapshot was written first. Locks the head row until the transaction ends. */
export async function writePostgresSnapshot(transaction: PostgresTransaction, write: SnapshotWrite): Promise<boolean> {
  const current = toHead(await transaction.query<HeadColumns>(`${SELECT_HEAD} FOR UPDATE`));
  if (current.index !== write.expectedIndex) return false;
  for (const keys of chunksOf(write.deletes, (key) => key.length)) {
    await transaction.query("DELETE FROM pico.snapshot_rows WHERE key = ANY ($1::text[])", [arrayLiteral(keys)]);
  }
  for (const rows of chunksOf(write.upserts, bytesOfRow)) {
    await putRows(transaction, rows, "ON CONFLICT (key) DO UPDATE SET value = excluded.value");
  }
  await putHead(transaction, write.head);
  return true;
}

/** Throws `corrupt` if the part does not follow the existing rows, or if a node has already used the database. */
export async function importIntoPostgres(transaction: PostgresTransaction, part: ImportPart): Promise<void> {
  const [lease] = await transaction.query<{ term: number }>("SELECT term FROM pico.lease FOR UPDATE");
  if (lease === undefined || lease.term > 0) throw importError("a node has already used the database");
  for (const rows of chunksOf(part.snapshotRows, bytesOfRow)) await putRows(transaction, rows, "");
  if (part.snapshotHead !== null) await putHead(transaction, part.snapshotHead);
  await transaction.query("SELECT 1 FROM pico.log_lock FOR UPDATE");
  const [log] = await transaction.query<{ head: number | null }>("SELECT max(log_index) AS head FROM pico.log");
  let head = log?.head ?? 0;
  for (const row of part.logRows) {
    if (head > 0 && row.index !== head + 1) throw importError(`log row ${row.index} does not follow ${head}`);
    head = row.index;
  }
  for (const rows of chunksOf(part.logRows, (row) => row.payload.length)) await putLogRows(transaction, rows);
}

function toHead([head]: readonly HeadColumns[]): SnapshotHead {
  if (head === undefined) throw new PicoError("corrupt", "the database has no snapshot head", { where: "snapshot_head" });
  return { index: head.snapshot_index, rowId: head.row_id, rowCount: head.row_count, rowSum: BigInt(`0x${head.row_sum}`) };
}

async function putHead(transaction: PostgresTransaction, head: SnapshotHead): Promise<void> {
  await transaction.query("UPDATE pico.snapshot_head SET snapshot_index = $1, row_id = $2, row_count = $3, row_sum = $4", [
    integer(head.index),
    head.rowId,
    integer(head.rowCount),
    head.rowSum.toString(16),
  ]);
}

async function putRows(transaction: PostgresTransaction, rows: readonly SnapshotRow[], onConflict: string): Promise<void> {
  await transaction.query(
    `INSERT INTO pico.snapshot_rows (key, value) SELECT key, value FROM unnest($1::text[], $2::bytea[]) AS part (key, value) ${onConflict}`,
    [arrayLiteral(rows.map(({ key }) => key)), arrayLiteral(rows.map(({ value }) => value))],
  );
}

async function putLogRows(transaction: PostgresTransaction, rows: readonly LogRow[]): Promise<void> {
  await transaction.query(
    `INSERT INTO pico.log (log_index, at_ms, row_id, node_id, node_epoch, batch, payload)
     SELECT * FROM unnest($1::bigint[], $2::bigint[], $3::text[], $4::integer[], $5::bigint[], $6::bigint[], $7::bytea[])`,
    [
      arrayLiteral(rows.map(({ index }) => index)),
      arrayLiteral(rows.map(({ atMs }) => atMs)),
      arrayLiteral(rows.map(({ rowId }) => rowId)),
      arrayLiteral(rows.map(({ proposer }) => proposer.nodeId)),
      arrayLiteral(rows.map(({ proposer }) => proposer.nodeEpoch)),
      arrayLiteral(rows.map(({ batch }) => batch)),
      arrayLiteral(rows.map(({ payload }) => payload)),
    ],
  );
}

function bytesOfRow({ key, value }: SnapshotRow): number {
  return key.length + value.length;
}

/** Splits the items into chunks that each fit one statement. */
function* chunksOf<Item>(items: Iterable<Item>, bytesOf: (item: Item) => number): Generator<readonly Item[]> {
  let chunk: Item[] = [];
  let bytes = 0;
  for (const item of items) {
    bytes += bytesOf(item);
    if (chunk.length > 0 && (chunk.length >= POSTGRES_WRITE_ROWS || bytes > POSTGRES_WRITE_BYTES)) {
      yield chunk;
      chunk = [];
      bytes = bytesOf(item);
    }
    chunk.push(item);
  }
  if (chunk.length > 0) yield chunk;
}

function importError(reason: string): PicoError {
  return new PicoError("corrupt", `cannot import the restored rows: ${reason}`, { where: "import" });
}
