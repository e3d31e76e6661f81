/** The form of the message definitions, and the types of the values that they describe. */

/** A number whenever that is exact, and a bigint beyond ±(2^53 - 1). So `=== -1` and `<` work on it directly. */
export type Int64 = number | bigint;

/** 16 bytes in unpadded base64url, as Kafka prints them. */
export type Uuid = string;

export const ZERO_UUID: Uuid = "AAAAAAAAAAAAAAAAAAAAAA";

/** Encoded record batches, whole or as consecutive chunks. */
export type RecordChunks = Uint8Array | readonly Uint8Array[];

/** What decoding returns: every field is present, with its default if the version lacks it. */
export type Decoded<T> = T extends Uint8Array
  ? T
  : T extends readonly Uint8Array[]
    ? never
    : T extends object
      ? { readonly [K in keyof T]-?: Decoded<Exclude<T[K], undefined>> }
      : T;

/** What encoding accepts: a missing field gets its default. */
export type Sparse<T> = T extends Uint8Array ? T : T extends object ? { readonly [K in keyof T]?: Sparse<T[K]> } : T;

export type Primitive = "bool" | "int8" | "int16" | "int32" | "int64" | "uuid" | "string" | "bytes" | "records";

export interface FieldOptions {
  readonly array?: true;
  /** The first and last version with this field. They default to those of the message. */
  readonly from?: number;
  readonly to?: number;
  readonly nullableFrom?: number;
  readonly tag?: number;
  /** Absent if it is the zero or empty value of the type. */
  readonly default?: number | boolean | string | null;
  /** The length keeps its fixed width in flexible versions. */
  readonly neverCompact?: true;
}

/** A type that is a list of fields is a struct. */
export type Field = readonly [name: string, type: Primitive | readonly Field[], options?: FieldOptions];

export interface MessageDefinition {
  /** The first version with compact lengths and tagged fields, or null if there is none. */
  readonly flexibleFrom: number | null;
  readonly fields: readonly Field[];
}
