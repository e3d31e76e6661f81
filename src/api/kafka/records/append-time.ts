/**
 * `LogAppendTime`. Such a topic stores records without create times, like those from HTTP, so a change of the setting never changes
 * a record's timestamp. Kafka's format has one append time for a whole batch, so a fetch needs a batch for each.
 */
import type { PageSlice } from "../../../engine/read/page-builder.ts";
import { BATCH_TIME_FLAGS } from "../../../engine/records/record-batch-view.ts";
import type { StreamSettings } from "../../../metadata/commands/command.ts";
import { optionOf } from "../../../wire/stream-settings.ts";

export interface TimedSlice extends PageSlice {
  /** The append time of all its records. Absent if they are sent with create times. */
  readonly appendTimeMs?: number;
}

export function usesAppendTime(settings: StreamSettings): boolean {
  return optionOf(settings, "kafkaTimestampType") === "LogAppendTime";
}

/** Cuts the slices without create times wherever the append time changes. */
export function splitByAppendTime(slices: readonly PageSlice[]): TimedSlice[] {
  return slices.flatMap((slice): TimedSlice[] => {
    const { batch, from, to } = slice;
    if (batch.timeFlags === BATCH_TIME_FLAGS) return [slice];
    const cursor = batch.cursorAt(from);
    let part = { batch, from, to, appendTimeMs: cursor.timestampMs };
    const parts = [part];
    do {
      if (cursor.timestampMs !== part.appendTimeMs) {
        part = { batch, from: cursor.offset, to, appendTimeMs: cursor.timestampMs };
        parts.push(part);
      }
      part.to = cursor.offset + 1;
    } while (part.to < to && cursor.next());
    return parts;
  });
}
