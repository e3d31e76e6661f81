import { KafkaError, type KafkaErrorName } from "../../../../src/api/kafka/wire/errors.ts";
import { BatchError } from "../../../../src/engine/kafka-batch/batch-errors.ts";

/** The name of the Kafka error that the call throws, or `NONE`. Any other error is rethrown. */
export function rejectionOf(call: () => unknown): KafkaErrorName {
  try {
    call();
    return "NONE";
  } catch (error) {
    if (error instanceof KafkaError || error instanceof BatchError) return error.errorName;
    throw error;
  }
}
