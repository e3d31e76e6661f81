/** The settings that every stream and topic has, besides its content type and its retention. */

/** Whether a stream or topic keeps only the latest record of each key. */
export interface Compaction {
  /** Whether the server removes the records that have a later one with the same key. Every record then needs a key. */
  readonly compact: boolean;
}

/** Whether the keys and bodies of a stream or topic are encoded with schemas from the registry. */
export interface RecordFormats {
  /** With `registry`, the server can decode the bodies with its schema registry. Null by default. */
  readonly valueFormat: "registry" | null;
  /** The same for the keys. */
  readonly keyFormat: "registry" | null;
}

/** Whether a stream or topic is guarded against operations that remove its records. */
export interface Protection {
  /** Whether the server refuses a delete, a trim, a shorter retention and turning on compaction. False by default. */
  readonly protected: boolean;
}

/** The settings of a stream or topic for compaction, schemas, protection, Kafka producers and its table. */
export interface StreamOptions extends Compaction, RecordFormats, Protection {
  /** The context of the schema registry from which the records have their ids, or `.` for its default. Null by default. */
  readonly schemaContext: string | null;
  /** Whether a key or body whose whole Avro schema is `bytes` or a decimal has its length first. Null by default. */
  readonly avroBytes: "raw" | "prefixed" | null;
  /** How long a tombstone stays after compaction has removed its key's values. One day by default. */
  readonly tombstoneRetentionMs: number;
  /** Compaction leaves a record alone until it is this old. 0 by default. */
  readonly compactMinLagMs: number;
  /** Compaction starts once a new record is this old, however few there are. Null, the default, for no limit. */
  readonly compactMaxLagMs: number | null;
  /** Compaction starts once new records make up this share of the stream's bytes. 0.5 by default. */
  readonly compactDirtyRatio: number;
  /** Retention also trims a compacted stream, unless this is `ignore`. Null by default; Kafka's `cleanup.policy` sets it. */
  readonly compactRetention: "apply" | "ignore" | null;
  /** The largest batch that a Kafka producer may send. 1,048,588 by default. */
  readonly kafkaMaxMessageBytes: number;
  /** With `LogAppendTime`, the time of the append replaces the event times of records. `CreateTime` by default. */
  readonly kafkaTimestampType: "CreateTime" | "LogAppendTime";
  /** How far event times, which are Kafka's timestamps, may be ahead of the server's clock. An hour by default. */
  readonly kafkaTimestampAheadMs: number;
  /** The table loses the rows that were appended on a day, in UTC, this many days after that day has ended. Null, the default, for no limit. */
  readonly tableRetentionDays: number | null;
}

/** An absent member keeps its value, and null restores its default. */
export type StreamOptionsChanges = { readonly [Name in keyof StreamOptions]?: StreamOptions[Name] | null };
