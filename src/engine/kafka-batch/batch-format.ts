/**
 * The layout of a Kafka record batch with magic 2. Integers are big-endian, and varints are zigzag-encoded.
 *
 *     at  0  i64  base offset
 *     at  8  i32  byte length of the rest
 *     at 12  i32  leader epoch
 *     at 16  i8   magic
 *     at 17  u32  CRC-32C of the rest
 *     at 21  i16  attributes: bits 0-2 compression, 3 log append time, 4 transactional, 5 control
 *     at 23  i32  offset delta of the last record
 *     at 27  i64  base timestamp
 *     at 35  i64  highest timestamp
 *     at 43  i64  producer id, or -1
 *     at 51  i16  producer epoch
 *     at 53  i32  sequence of the first record
 *     at 57  i32  count of records
 *     at 61       the records, compressed together. Each has:
 *                   varint  byte length of the rest
 *                   i8      attributes, unused
 *                   varint  timestamp delta from the base
 *                   varint  offset delta from the base
 *                   varint  key length, -1 = null; then the key
 *                   varint  value length, -1 = null; then the value
 *                   varint  count of headers; each: varint name length, name, varint value length (-1 = null), value
 */

export const LENGTH_AT = 8;
export const LEADER_EPOCH_AT = 12;
export const MAGIC_AT = 16;
export const CRC_AT = 17;
export const ATTRIBUTES_AT = 21;
export const LAST_OFFSET_DELTA_AT = 23;
export const BASE_TIMESTAMP_AT = 27;
export const MAX_TIMESTAMP_AT = 35;
export const PRODUCER_ID_AT = 43;
export const PRODUCER_EPOCH_AT = 51;
export const BASE_SEQUENCE_AT = 53;
export const COUNT_AT = 57;
export const RECORDS_AT = 61;

export const MAGIC = 2;

export const COMPRESSION_MASK = 0x07;
export const APPEND_TIME_FLAG = 0x08;
export const TRANSACTIONAL_FLAG = 0x10;
export const CONTROL_FLAG = 0x20;

/** The timestamp of a record whose producer gave none. */
export const NO_TIMESTAMP = -1;
/** Timestamps lie within this distance of 1970 (about 71,000 years), so that their zigzag-encoded differences are exact in a double. */
export const TIMESTAMP_MS_MAX = 2 ** 51 - 1;
