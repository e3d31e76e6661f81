/**
 * Counts the rows that wait and those that have failed, for operators. The cost does not depend on the table's size: only the rows at
 * both ends of each index are read, so the counts of a large table are lower bounds.
 */

import { OUTBOX_SURVEY_ROWS_MAX, STREAM_NAME_BYTES_MAX } from "../../../domain/limits.ts";
import { assert } from "../../../lib/assert.ts";
import { PROBLEM_CHARACTERS_MAX } from "../../../lib/telemetry/loop-stats.ts";
import type { OutboxConnection } from "./outbox-connection.ts";
import { cutText, type IsUnreadable, queryReadable, shownText } from "./readable-text.ts";

const GROUPS_MAX = 1000;
const IDS_MAX = 5;

export interface WaitingGroup {
  readonly stream: string;
  readonly count: number;
  readonly oldestAgeMs: number;
}

export interface FailedGroup {
  readonly stream: string;
  /** The rows' `error`. In a message between nodes, a field of that name would be decoded as an exception. */
  readonly reason: string;
  readonly count: number;
  /** The lowest few, in decimal digits. */
  readonly ids: readonly string[];
}

export interface RowGroups<Group> {
  readonly rowCount: number;
  /** False if rows were left unread. */
  readonly isComplete: boolean;
  readonly groups: readonly Group[];
  /** Includes the groups that are not listed. */
  readonly groupCount: number;
}

export interface OutboxSurvey {
  /** The schema in which the node finds `pico_outbox`, quoted if SQL needs that. */
  readonly schema: string;
  /** By stream, oldest first. */
  readonly waiting: RowGroups<WaitingGroup>;
  /** By stream and error, lowest id first. */
  readonly failed: RowGroups<FailedGroup>;
}

/** The application may write any time into `created_at`, even an infinite one. */
const AGE_MS = `least(greatest((extract(epoch FROM now()) - extract(epoch FROM min(created_at))) * 1000, 0), ${Number.MAX_SAFE_INTEGER})`;

const ROWS_SQL = `WITH waiting_rows AS (${bothEnds("error IS NULL")}), failed_rows AS (${bothEnds("error IS NOT NULL")})`;
const TEXTS_SQL = `${ROWS_SQL} SELECT stream FROM waiting_rows UNION SELECT unnest(ARRAY[stream, error]) FROM failed_rows`;

function surveySql(isUnreadable: IsUnreadable): string {
  const stream = `${shownText("stream", isUnreadable)} AS stream`;
  return `${ROWS_SQL},
  waiting AS (SELECT ${stream}, count(*) AS count, ${AGE_MS}::bigint AS "oldestAgeMs" FROM waiting_rows GROUP BY stream),
  failed AS (
    SELECT ${stream}, ${shownText("error", isUnreadable)} AS reason, count(*) AS count, (array_agg(id ORDER BY id))[1:${IDS_MAX}]::text[] AS ids
    FROM failed_rows GROUP BY stream, error
  )
  SELECT (SELECT relnamespace::regnamespace::text FROM pg_class WHERE oid = 'pico_outbox'::regclass) AS schema,
    ${toRowGroups("waiting", '"oldestAgeMs" DESC, stream', "waiting_rows")} AS waiting,
    ${toRowGroups("failed", "ids[1]::bigint", "failed_rows")} AS failed`;
}

/** Rejects with `database_failed`. */
export async function surveyOutbox(connection: Pick<OutboxConnection, "query">): Promise<OutboxSurvey> {
  const [survey] = await queryReadable<OutboxSurvey>(connection, { statement: surveySql, texts: TEXTS_SQL, tables: ["pico_outbox"] });
  assert(survey !== undefined, "a query without FROM returns a row");
  return survey;
}

/** The application may also write long texts, so they are cut. Its `stream` may allow NULL. */
function bothEnds(condition: string): string {
  const rows = `SELECT id, ${cutText("coalesce(stream, '')", STREAM_NAME_BYTES_MAX + 1)} AS stream, created_at,
      ${cutText("error", PROBLEM_CHARACTERS_MAX)} AS error
    FROM pico_outbox WHERE ${condition}`;
  const limit = `LIMIT ${OUTBOX_SURVEY_ROWS_MAX / 2}`;
  return `(${rows} ORDER BY id ${limit}) UNION (${rows} ORDER BY id DESC ${limit})`;
}

/** If fewer rows were read than the limit allows, the two ends overlap, so none was left out. */
function toRowGroups(groups: string, order: string, rowsRead: string): string {
  return `json_build_object(
    'rowCount', (SELECT coalesce(sum(count), 0) FROM ${groups}),
    'isComplete', (SELECT count(*) < ${OUTBOX_SURVEY_ROWS_MAX} FROM ${rowsRead}),
    'groups', ARRAY(SELECT to_json(${groups}) FROM ${groups} ORDER BY ${order} LIMIT ${GROUPS_MAX}),
    'groupCount', (SELECT count(*) FROM ${groups}))`;
}
