/** The documents of `/_sys/tables/{name}`. */

/**
 * `current` is the table of the stream or topic that has the name now, and `former` one that has outlived its stream. A `dropped` one still
 * has files.
 */
export const TABLE_STATES = ["current", "former", "dropped"] as const;

/** A number in a query has at most 15 digits. */
export const TABLE_ID_MAX: number = 10 ** 15 - 1;

export interface StoredTable {
  readonly id: number;
  readonly state: (typeof TABLE_STATES)[number];
  readonly location: string;
  /** Null if the table cannot be read. */
  readonly rowCount: number | null;
}

export interface StoredTables {
  /** Oldest first. */
  readonly tables: readonly StoredTable[];
  /** Whether a stream or topic has the name now. */
  readonly isNameInUse: boolean;
}

export interface DropResult {
  readonly location: string;
  /** `deleting` and `held` mean that the server goes on by itself, the latter once a backup has ended. */
  readonly files: "deleted" | "deleting" | "held";
  /** The files in the directory that the server has not written. They stay, and are counted only if `files` is `deleted`. */
  readonly otherFileCount: number;
}
