import { KafkaError, type KafkaErrorName } from "../../../../src/api/kafka/wire/errors.ts";

/** The name of the `KafkaError` that the call throws, or `NONE`. Any other error is rethrown. */
export function rejectionOf(call: () => unknown): KafkaErrorName {
  try {
    call();
    return "NONE";
  } catch (error) {
    if (error instanceof KafkaError) return error.errorName;
    throw error;
  }
}
