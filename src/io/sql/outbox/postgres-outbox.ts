/** The outbox's statements for Postgres. */

import type { Clock } from "../../../lib/clock.ts";
import { isObject } from "../../../lib/json-value.ts";
import { OUTBOX_MISSING_STREAM_MS, STREAM_NAME_BYTES_MAX } from "../../../lib/limits.ts";
import type { PostgresConfig } from "../postgres/config.ts";
import { outboxFailure } from "./errors.ts";
import { IS_READ_ONLY, jsonLiteral, OutboxConnection, readOnlyFailure } from "./outbox-connection.ts";
import type { LoadedRows, OpenBatch, OutboxChange, OutboxDatabase, OutboxRow, OutboxState, Scan, ScanRequest } from "./outbox-database.ts";

const IS_OLD = `created_at < now() - interval '${OUTBOX_MISSING_STREAM_MS} milliseconds'`;
const CHECKSUM = "hashtext(ROW(stream, key, body, headers)::text)";
const ROW_ID = /^-?\d{1,19}$/;
const STATE_REMEDY = "empty pico_outbox_state, and run INSERT INTO pico_outbox_state DEFAULT VALUES";

interface ScanResult {
  readonly producer: string;
  readonly epoch: string;
  /** Null if the caller knows it. */
  readonly open: unknown;
  readonly rows: readonly (readonly [id: string, stream: string, isOld: boolean])[] | null;
  readonly is_read_only: boolean;
  readonly now_us: number;
  readonly duration_ms: number;
}

/** The columns of the row are null if it does not exist. */
type LoadResult = OutboxRow | { readonly id: null };

export class PostgresOutbox implements OutboxDatabase {
  readonly location: string;
  readonly #connection: OutboxConnection;
  readonly #commitMode: PostgresConfig["synchronousCommit"];

  /** Does not connect yet. */
  constructor(config: PostgresConfig, clock: Clock) {
    this.#connection = new OutboxConnection(config, clock);
    this.#commitMode = config.synchronousCommit;
    this.location = this.#connection.location;
  }

  async scan({ known, skipped, missing, rowsMax }: ScanRequest): Promise<Scan> {
    const [found] = await this.#connection.query<ScanResult>(`
      WITH state AS MATERIALIZED (SELECT producer, epoch, open FROM pico_outbox_state),
      head AS (
        SELECT id, left(stream, ${STREAM_NAME_BYTES_MAX + 1}) AS stream, ${IS_OLD} AS is_old FROM pico_outbox
        WHERE error IS NULL
          AND NOT (SELECT open || ${setLiteral(skipped)} FROM state) ? stream
          AND (NOT ${setLiteral(missing)} ? stream OR ${IS_OLD})
        ORDER BY id LIMIT ${rowsMax}
      )
      SELECT producer, epoch::text,
        CASE WHEN ${known === null ? "false" : isState(known)} THEN NULL ELSE open END AS open,
        (SELECT json_agg(json_build_array(id::text, stream, is_old) ORDER BY id) FROM head) AS rows,
        ${IS_READ_ONLY} AS is_read_only,
        (extract(epoch FROM now()) * 1000000)::bigint AS now_us,
        extract(epoch FROM clock_timestamp() - now())::float8 * 1000 AS duration_ms
      FROM state`);
    if (found === undefined) throw outboxFailure(this.location, "pico_outbox_state has no row", STATE_REMEDY);
    if (found.is_read_only) {
      this.#connection.disconnect();
      throw readOnlyFailure(this.location);
    }
    return {
      state: known !== null && found.open === null ? known : this.#parseState(found),
      rows: (found.rows ?? []).map(([id, stream, isOld]) => ({ id, stream, isOld })),
      nowUs: found.now_us,
      durationMs: found.duration_ms,
    };
  }

  #parseState({ producer, epoch, open }: ScanResult): OutboxState {
    if (!Number.isSafeInteger(Number(epoch)) || !isObject(open) || !Object.values(open).every(isBatch)) {
      throw outboxFailure(this.location, "pico_outbox_state has a row that no node has written", STATE_REMEDY);
    }
    return { producer, epoch: Number(epoch), open: new Map(Object.entries(open as Record<string, OpenBatch>)) };
  }

  /** The recursion stops at the limit. A running sum would have to measure all the rows, which may have a gigabyte. */
  async load(ids: readonly string[], bytesMax: number): Promise<LoadedRows> {
    const results = await this.#connection.query<LoadResult>(`
      WITH RECURSIVE taken (n, total, id, stream, key, body, headers, size, checksum, has_error, is_old) AS (
        SELECT 0, 0, NULL::bigint, NULL::text, NULL::text, NULL::text, NULL::text, 0, 0, false, false
        UNION ALL
        SELECT n + 1, total + coalesce(next.size, 0), next.* FROM taken LEFT JOIN LATERAL (
          SELECT id, stream, key, body, headers::text, octet_length(concat(stream, key, body, headers)) AS size,
            ${CHECKSUM}, error IS NOT NULL, ${IS_OLD}
          FROM pico_outbox WHERE id = (${idsLiteral(ids)})[n + 1] LIMIT 1
        ) next ON true
        WHERE n < ${ids.length} AND total < ${bytesMax}
      )
      SELECT id::text, stream, key, body, headers, size AS "sizeBytes", checksum, has_error AS "hasError", is_old AS "isOld"
      FROM taken WHERE n > 0 ORDER BY n`);
    return { rows: results.filter((row) => row.id !== null), idCount: results.length };
  }

  /**
   * The commit is synchronous whatever the database's default is. If a crash undid a claim whose batch has been appended, its rows would
   * be claimed and appended again.
   */
  async change(from: OutboxState, { epoch, closed, opened, deleted, failed }: OutboxChange): Promise<boolean> {
    const checksums = jsonLiteral(Object.fromEntries([...deleted, ...failed].map(({ id, checksum }) => [id, checksum])));
    const errors = jsonLiteral(Object.fromEntries(failed.map(({ id, error }) => [id, error.toWellFormed()])));
    const mayChangeRow = `EXISTS (TABLE won) AND ${CHECKSUM} = (${checksums} -> id::text)::integer`;
    const won = await this.#connection.query(`
      WITH won AS (
        UPDATE pico_outbox_state
        SET epoch = ${epoch},
          open = (open - ARRAY(SELECT jsonb_array_elements_text(${jsonLiteral(closed)}))) || ${jsonLiteral(Object.fromEntries(opened))}
        WHERE ${isState(from)}
        RETURNING set_config('synchronous_commit', '${this.#commitMode}', true)
      ),
      deleted AS (DELETE FROM pico_outbox WHERE id = ANY (${idsLiteral(deleted.map(({ id }) => id))}) AND ${mayChangeRow}),
      failed AS (
        UPDATE pico_outbox SET error = ${errors} ->> id::text WHERE id = ANY (${idsLiteral(failed.map(({ id }) => id))}) AND ${mayChangeRow}
      )
      TABLE won`);
    return won.length > 0;
  }

  async findLocked(ids: readonly string[]): Promise<string[]> {
    const rows = `SELECT id::text FROM pico_outbox WHERE id = ANY (${idsLiteral(ids)})`;
    const locked = await this.#connection.query<{ id: string }>(`WITH free AS (${rows} FOR UPDATE SKIP LOCKED) ${rows} EXCEPT TABLE free`);
    return locked.map(({ id }) => id);
  }

  async findStreamsWithRows(streams: readonly string[]): Promise<string[]> {
    const statement = `SELECT DISTINCT stream FROM pico_outbox WHERE error IS NULL AND ${setLiteral(streams)} ? stream`;
    const found = await this.#connection.query<{ stream: string }>(statement);
    return found.map(({ stream }) => stream);
  }

  close(): void {
    this.#connection.close();
  }
}

function isState({ producer, epoch }: OutboxState): string {
  return `epoch = ${epoch} AND to_jsonb(producer) = ${jsonLiteral(producer)}`;
}

/** The operator `?` finds an object's key by binary search, but goes through a whole array. */
function setLiteral(names: readonly string[]): string {
  return jsonLiteral(Object.fromEntries(names.map((name) => [name, 0])));
}

/** The ids come from the column, or from a batch that `isBatch` has accepted. */
function idsLiteral(ids: readonly string[]): string {
  return `'{${ids.join(",")}}'::bigint[]`;
}

function isBatch(value: unknown): boolean {
  if (!isObject(value)) return false;
  const { epoch, partitions, ids, checksums, sizeBytes } = value;
  if (!Array.isArray(ids) || !Array.isArray(checksums) || ids.length !== checksums.length) return false;
  const numbers = [epoch, partitions ?? 1, sizeBytes, ...checksums];
  return numbers.every(Number.isSafeInteger) && ids.every((id) => typeof id === "string" && ROW_ID.test(id));
}
