/** A column of exported files whose values come from a field of each JSON body. */

export const COLUMN_TYPES = ["string", "long", "double", "boolean", "timestamp", "json"] as const;
export type ColumnType = (typeof COLUMN_TYPES)[number];

export const TYPED_COLUMNS_MAX = 100;

export interface TypedColumn {
  readonly name: string;
  readonly type: ColumnType;
  /** The field, with a dot between the levels of nested objects: `user.id`. */
  readonly path: string;
}
