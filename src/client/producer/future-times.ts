/**
 * Keeps an event time that is too far ahead out of a producer's batches. The server would reject the whole batch, which fails the
 * producer, so one device with a wrong clock would stop a gateway that writes for many.
 */
import type { NewRecord } from "../../engine/records/record.ts";
import { invalidInput } from "../core/arguments/input.ts";
import type { ClientClock } from "../core/environment.ts";
import { PRODUCER_EVENT_TIME_AHEAD_MS } from "../core/limits.ts";
import type { ProducerOptions } from "./options.ts";

/** Returns the record, or throws `bad_request`. */
export function checkNotInFuture(record: NewRecord, clock: ClientClock, options: Pick<ProducerOptions, "eventTimeAheadMsMax">): NewRecord {
  const { eventTimeMs } = record;
  const { eventTimeAheadMsMax: aheadMsMax = PRODUCER_EVENT_TIME_AHEAD_MS } = options;
  if (eventTimeMs === undefined || eventTimeMs <= clock.nowMs() + aheadMsMax) return record;
  const problem = `the event time ${new Date(eventTimeMs).toISOString()} is more than ${aheadMsMax} ms ahead of this machine's time`;
  const remedy = "check both clocks, or raise the producer's option eventTimeAheadMsMax and the setting kafkaTimestampAheadMs";
  throw invalidInput(`${problem} ${new Date(clock.nowMs()).toISOString()}; ${remedy}`);
}
