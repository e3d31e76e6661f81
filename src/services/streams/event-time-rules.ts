/** Applies the rules for the timestamps of Kafka's producers to the event times that clients send over HTTP. */
import { type NewRecords, PackedRecords } from "../../engine/records/packed-records.ts";
import { hasEventTime, latestEventTimeMs, type NewRecord } from "../../engine/records/record.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { formatTimestamp } from "../../wire/rfc3339.ts";
import { optionOf } from "../../wire/stream-settings.ts";

export interface EventTimeRules {
  /** Returns the records as the stream or topic `name` stores them. Throws `bad_request` for a future time. */
  admit<Records extends NewRecords>(name: string, records: Records): Records | readonly ElementOf<Records>[];
}

type ElementOf<Records> = Records extends readonly (infer Sent)[] ? Sent : never;

export function eventTimeRules(metadata: Pick<Metadata, "view" | "databaseNowMs">): EventTimeRules {
  return {
    admit(name, records) {
      if (records instanceof PackedRecords || !records.some(hasEventTime)) return records;
      const { view } = metadata;
      // A stream that the request creates has the defaults.
      const settings = (view.topics.byName(name) ?? view.streamByName(name))?.settings ?? {};
      if (optionOf(settings, "kafkaTimestampType") === "LogAppendTime") {
        return records.map((record) => ({ ...record, eventTimeMs: undefined })) as ElementOf<typeof records>[];
      }
      rejectFutureTimes(records, metadata.databaseNowMs(), optionOf(settings, "kafkaTimestampAheadMs"));
      return records;
    },
  };
}

/** One record from the far future would slow every later search by time once it is trimmed. */
function rejectFutureTimes(records: readonly NewRecord[], nowMs: number, aheadMsMax: number): void {
  const latestMs = latestEventTimeMs(records);
  if (latestMs <= nowMs + aheadMsMax) return;
  const index = records.findIndex(({ eventTimeMs }) => eventTimeMs === latestMs);
  const problem = `the event time ${formatTimestamp(latestMs)} of record ${index} is more than ${aheadMsMax} ms ahead of the server's time`;
  const remedy = "check the sender's clock and time zone, or raise the setting kafkaTimestampAheadMs";
  throw new PicoError("bad_request", `${problem} ${formatTimestamp(nowMs)}; ${remedy}`, { what: "event_time" });
}
