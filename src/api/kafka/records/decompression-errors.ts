/** The two ways in which the compressed records of a batch are rejected. */
import { KafkaError } from "../wire/errors.ts";

/** Kafka has no specific error for this. It must not be `CORRUPT_MESSAGE`, which producers retry. */
export function undecodable(codec: string, problem: string, cause?: unknown): KafkaError {
  return new KafkaError("UNKNOWN_SERVER_ERROR", `cannot decompress the ${codec} record batch: ${problem}`, cause);
}

export function expandsTooFar(bytesMax: number): KafkaError {
  return new KafkaError("MESSAGE_TOO_LARGE", `the record batch decompresses to more than ${bytesMax} bytes; send smaller batches`);
}
