/**
 * A stream recognises a file by the hash of its records. So if a release reads a row differently, the row's file looks new to a stream that
 * has it already. Each import therefore stores the version of the readers, and they mark each row whose record has changed in a version.
 */

/** Raise it with any change to the records of a file that a release has accepted, and list that change below. Up to 0.11.0, it was 0. */
export const READER_VERSION = 1;

export interface ReaderChange {
  /** The first version that is known to give the present record. */
  readonly since: number;
  /** What earlier versions read differently, for messages. */
  readonly subject: string;
  /** Whether earlier versions made as many records of the file. */
  readonly keepsCount: boolean;
}

export const READER_CHANGES = {
  lineBreak: { since: 1, subject: "the line breaks within its cells", keepsCount: true },
  notFinite: { since: 1, subject: "its bare NaN or Infinity", keepsCount: true },
  tsvDelimiter: { since: 1, subject: "a .tsv file without tabs", keepsCount: false },
  commentBlock: { since: 1, subject: "the comments at its top", keepsCount: false },
  repeatedRow: { since: 1, subject: "rows that repeat a record", keepsCount: false },
} as const satisfies Record<string, ReaderChange>;
