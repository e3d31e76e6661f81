/**
 * Reads an Avro value whose whole schema is `bytes`, with or without a logical type such as `decimal`. Serializers disagree about it:
 *
 * | form | written by |
 * | --- | --- |
 * | `raw`, without a length | Confluent's for Java and Kafka Connect; for Python, .NET and Go (`avrov2`) from 2.13; for JavaScript from 1.7 |
 * | `prefixed` with its length, as in the specification | their earlier versions, except Java's; kafkajs's registry client |
 *
 * Neither the schema nor the frame shows the form, and every prefixed value is also a valid raw one: `02 58` is 88 or 600. So the stream's
 * setting decides. Without it, only a value that cannot be prefixed is read.
 */
import { Ambiguous, type BinaryInput, Undecodable } from "./binary-input.ts";
import type { SchemaSource } from "./schema.ts";

const AMBIGUOUS =
  "its first byte may be a length or data; run pico topic set NAME --avro-bytes raw for Confluent's current serializers, " +
  "or --avro-bytes prefixed for those that write a length";

export function readWholeBytes(input: BinaryInput, form: SchemaSource["avroBytes"], isDecimal: boolean): Uint8Array {
  if (form === "raw") return input.rest();
  const start = input.at;
  // A decimal has at least one byte.
  const hasLength = skipLength(input) && !(isDecimal && input.at === input.end);
  if (form === "prefixed") {
    if (!hasLength) throw new Undecodable("it does not start with its length, although the topic has --avro-bytes prefixed");
    return input.rest();
  }
  if (hasLength) throw new Ambiguous(AMBIGUOUS);
  input.at = start;
  return input.rest();
}

/** Reads an integer, and returns whether exactly that many bytes follow it. */
function skipLength(input: BinaryInput): boolean {
  try {
    const length = input.zigzag();
    return length === input.end - input.at;
  } catch (error) {
    // Raw bytes need not begin with a valid integer.
    if (error instanceof Undecodable) return false;
    throw error;
  }
}
