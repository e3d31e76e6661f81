/** Applies the rules for the timestamps of Kafka's producers to the event times that clients send over HTTP. */
import { type NewRecords, PackedRecords } from "../../engine/records/packed-records.ts";
import { hasEventTime, latestEventTimeMs } from "../../engine/records/record.ts";
import { PicoError } from "../../lib/errors.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { formatTimestamp } from "../../wire/rfc3339.ts";
import { optionOf } from "../../wire/stream-settings.ts";

export interface EventTimeRules {
  /** Returns the records as the stream or topic `name` stores them. Throws `bad_request` for a future time. */
  admit<Records extends NewRecords>(name: string, records: Records): Records | readonly ElementOf<Records>[];
  /** For a parser, which can say where a future time is in its input. Its records must still be admitted. */
  checkFor(name: string): EventTimeCheck;
}

/** Throws `bad_request` for a future time. `place` returns what has that time, such as "line 3". */
export type EventTimeCheck = (eventTimeMs: number, place: () => string) => void;

type ElementOf<Records> = Records extends readonly (infer Sent)[] ? Sent : never;

export function eventTimeRules(metadata: Pick<Metadata, "view" | "databaseNowMs">): EventTimeRules {
  /** Returns null if the stream keeps no event times. */
  const checkOf = (name: string): EventTimeCheck | null => {
    const { view } = metadata;
    // A stream that the request creates has the defaults.
    const settings = (view.topics.byName(name) ?? view.streamByName(name))?.settings ?? {};
    if (optionOf(settings, "kafkaTimestampType") === "LogAppendTime") return null;
    return futureTimeCheck(metadata.databaseNowMs(), optionOf(settings, "kafkaTimestampAheadMs"));
  };
  return {
    admit(name, records) {
      if (records instanceof PackedRecords || !records.some(hasEventTime)) return records;
      const check = checkOf(name);
      if (check === null) return records.map((record) => ({ ...record, eventTimeMs: undefined })) as ElementOf<typeof records>[];
      const latestMs = latestEventTimeMs(records);
      check(latestMs, () => `record ${records.findIndex(({ eventTimeMs }) => eventTimeMs === latestMs)}`);
      return records;
    },
    checkFor: (name) => checkOf(name) ?? (() => {}),
  };
}

/** One record from the far future would slow every later search by time once it is trimmed. */
function futureTimeCheck(nowMs: number, aheadMsMax: number): EventTimeCheck {
  return (eventTimeMs, place) => {
    if (eventTimeMs <= nowMs + aheadMsMax) return;
    const problem = `the event time ${formatTimestamp(eventTimeMs)} of ${place()} is more than ${aheadMsMax} ms ahead of the server's time`;
    const remedy = "check the sender's clock and time zone, or raise the setting kafkaTimestampAheadMs";
    throw new PicoError("bad_request", `${problem} ${formatTimestamp(nowMs)}; ${remedy}`, { what: "event_time" });
  };
}
