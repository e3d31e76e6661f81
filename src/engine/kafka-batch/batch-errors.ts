/** The ways in which the records of a Kafka batch are rejected. */

/** Carries the name of Kafka's error, with which a producer is answered. */
export class BatchError extends Error {
  override readonly name = "BatchError";

  constructor(
    readonly errorName: "INVALID_RECORD" | "INVALID_TIMESTAMP" | "MESSAGE_TOO_LARGE" | "UNKNOWN_SERVER_ERROR",
    message: string,
    cause?: unknown,
  ) {
    super(message, cause === undefined ? undefined : { cause });
  }
}

/** Kafka has no specific error for this. It must not be `CORRUPT_MESSAGE`, which producers retry. */
export function undecodable(codec: string, problem: string, cause?: unknown): BatchError {
  return new BatchError("UNKNOWN_SERVER_ERROR", `cannot decompress the ${codec} record batch: ${problem}`, cause);
}

export function expandsTooFar(bytesMax: number): BatchError {
  return new BatchError("MESSAGE_TOO_LARGE", `the record batch decompresses to more than ${bytesMax} bytes; send smaller batches`);
}

export function tooLarge(amount: string, limit: number): BatchError {
  return new BatchError("MESSAGE_TOO_LARGE", `the record batch has ${amount}, the limit is ${limit}; send smaller batches`);
}
