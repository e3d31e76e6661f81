/** Validates the options of a producer. */

import { BATCH_RECORDS_MAX, OFFSET_MAX, PRODUCER_ID_BYTES_MAX } from "../../domain/limits.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { isIntegerIn } from "../core/arguments/numbers.ts";
import { checkSignal } from "../core/arguments/option-names.ts";
import { StreamError } from "../core/errors/stream-error.ts";

type NumericOption = "epoch" | "firstSeq" | "lingerMs" | "batchRecordsMax" | "batchBytesMax" | "queueBytesMax" | "queueRecordsMax";
type CheckedOptions = { readonly id: string } & Readonly<Partial<Record<NumericOption | "eventTimeAheadMsMax", number>>>;

/** Throws `bad_request`. */
export function checkProducerOptions(options: CheckedOptions, idBytesMax = PRODUCER_ID_BYTES_MAX): void {
  checkSignal(options);
  const { id, epoch = 0, firstSeq = 0, lingerMs = 0, eventTimeAheadMsMax = 0 } = options;
  const size = utf8Encoder.encode(id).length;
  if (size < 1 || size > idBytesMax) throw invalidOption("id", `a string of 1 to ${idBytesMax} bytes`);
  if (!isIntegerIn(epoch, 0, OFFSET_MAX)) throw invalidOption("epoch", "a whole number");
  if (!isIntegerIn(firstSeq, 0, OFFSET_MAX)) throw invalidOption("firstSeq", "a whole number");
  if (!(lingerMs >= 0 && Number.isFinite(lingerMs))) throw invalidOption("lingerMs", "a number of milliseconds");
  if (!(typeof eventTimeAheadMsMax === "number" && eventTimeAheadMsMax >= 0)) {
    throw invalidOption("eventTimeAheadMsMax", "a number of milliseconds");
  }
  if (!isIntegerIn(options.batchRecordsMax ?? 1, 1, BATCH_RECORDS_MAX)) throw invalidOption("batchRecordsMax", `1 to ${BATCH_RECORDS_MAX}`);
  for (const name of ["batchBytesMax", "queueBytesMax", "queueRecordsMax"] as const) {
    if (!isIntegerIn(options[name] ?? 1, 1, OFFSET_MAX)) throw invalidOption(name, "a whole number above 0");
  }
}

export function invalidOption(option: string, expected: string): StreamError {
  return new StreamError("bad_request", `option ${option} of a producer must be ${expected}`);
}
