/**
 * Reads text from a database that is not in UTF-8. It may hold bytes that have no conversion, and one such value fails the whole
 * statement that returns it.
 */
import { isPicoError } from "../../../lib/errors.ts";
import type { OutboxConnection } from "./outbox-connection.ts";
import type { OutboxTable } from "./tables.ts";

const ENCODING = "current_setting('server_encoding')";
const CHARACTER_BYTES_MAX = 4;
/** A setting of the transaction, because a DO block returns nothing. It has the hashes of the texts that cannot be converted. */
const UNREADABLE = "'pico.unreadable'";

/** Turns an expression for a text into the condition that this text cannot be converted. */
export type IsUnreadable = (text: string) => string;

export interface TextQuery {
  readonly statement: (isUnreadable: IsUnreadable) => string;
  /** A query with one column: the texts that the statement asks `isUnreadable` about. */
  readonly texts: string;
  /** The tables that both use. */
  readonly tables: readonly OutboxTable[];
}

export function isEncodingFailure(error: unknown): boolean {
  return isPicoError(error) && (error.details.sqlState === "22021" || error.details.sqlState === "22P05");
}

/** Takes every text for readable at first, and tests them one by one only if that fails. */
export async function queryReadable<Row>(connection: Pick<OutboxConnection, "query">, query: TextQuery): Promise<Row[]> {
  try {
    return await connection.query<Row>(
      query.statement(() => "false"),
      query.tables,
    );
  } catch (error) {
    if (!isEncodingFailure(error)) throw error;
    const isUnreadable: IsUnreadable = (text) =>
      `hashtextextended(${text}, 0) = ANY ((SELECT current_setting(${UNREADABLE})::bigint[])::bigint[])`;
    return connection.query<Row>(`${findUnreadable(query)}; ${query.statement(isUnreadable)}`, query.tables);
  }
}

function findUnreadable({ texts }: TextQuery): string {
  return `DO $do$
    DECLARE
      tested text;
      hashes bigint[] := '{}';
    BEGIN
      FOR tested IN ${texts} LOOP
        BEGIN
          PERFORM convert_to(tested, 'UTF8');
        EXCEPTION WHEN character_not_in_repertoire OR untranslatable_character THEN
          hashes := hashes || hashtextextended(tested, 0);
        END;
      END LOOP;
      PERFORM set_config(${UNREADABLE}, hashes::text, true);
    END $do$`;
}

/** Cuts a text to about `length` characters, and no fewer. In SQL_ASCII, `left` counts bytes, and so could end inside a character. */
export function cutText(text: string, length: number): string {
  const lastCharacter = String.raw`$pattern$[\u00C0-\u00FF][\u0080-\u00BF]{0,3}\Z$pattern$`;
  return `CASE WHEN octet_length(${text}) <= ${length} THEN ${text}
    WHEN ${ENCODING} <> 'SQL_ASCII' THEN left(${text}, ${length})
    WHEN octet_length(${text}) <= ${length + CHARACTER_BYTES_MAX} THEN ${text}
    ELSE regexp_replace(left(${text}, ${length + CHARACTER_BYTES_MAX}), ${lastCharacter}, '') END`;
}

/** Shows a text to a person. If it cannot be converted, its bytes beyond ASCII are written in octal. */
export function shownText(text: string, isUnreadable: IsUnreadable): string {
  return `CASE WHEN ${isUnreadable(text)} THEN encode(convert_to(${text}, ${ENCODING}), 'escape') ELSE ${text} END`;
}

/** Every encoding can hold the result. */
export function escapeToAscii(text: string): string {
  return text.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`);
}
