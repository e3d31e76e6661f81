/** What `pico read --group` does: prints this member's share of a stream or topic, and commits what it has written. */

import { parseUnit } from "../../client/group/unit-name.ts";
import type { PicoGroup, PicoGroupBatch } from "../../client/pico/group.ts";
import type { PicoRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { lookUpShape } from "../../client/topic/look-up-shape.ts";
import { PicoError } from "../../lib/errors.ts";
import { formatCount } from "../../lib/format-count.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import { readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openGroup } from "../connection/open-group.ts";
import { openPicoTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { CLI_PAGE_BYTES } from "../connection/pico-stream-client.ts";
import { readZone } from "../connection/zone.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import type { FlagValues, RawValue } from "../framework/flag-values.ts";
import { printNote } from "../framework/print-note.ts";
import { EXIT_CODE_INTERRUPTED, type ProgramProcess } from "../framework/program-process.ts";
import { printPage } from "../output/record-lines.ts";
import { openPayloadSaver } from "../payload/save.ts";
import { readRecordFormat } from "./read-flags.ts";

/** Resolves with the exit code. A first interrupt lets the current batch finish, so that the output and the commit agree. */
export async function printGroupRecords(call: CommandCall, groupName: RawValue): Promise<number> {
  const { operands, values, self } = call;
  const [operand = ""] = operands;
  const settings = await readClientSettings(values, self);
  const notice = new OutageNotice(self, readRetryMs(values));
  const group = openGroup(settings, groupName, notice);
  const topic = openPicoTopic(settings, operand, notice);
  const decode = !values.isOn("--no-decode");
  const format = readRecordFormat(values, settings.protocol);
  const saver = openPayloadSaver(call, settings, notice);
  const live = values.isOn("--follow") ? "long-poll" : "off";
  rejectPositionFlags(values, group.name, topic.name);
  // A group accepts a name that does not exist, which would hide a typo.
  const { kind } = await lookUpShape(topic);

  const stopping = new AbortController();
  const { signal } = stopping;
  self.onStopSignal(() => (signal.aborted ? self.exitImmediately(EXIT_CODE_INTERRUPTED) : stopping.abort()));
  const onError = () => printNote(self, "this reader was removed from the group, and joins again; uncommitted records are read again");
  try {
    for await (const batch of group.consume([topic.name], {
      live,
      decode,
      bytesMax: CLI_PAGE_BYTES,
      clientId: "pico-read",
      zone: readZone(values),
      onError,
      signal,
    })) {
      // A segment also reports the records of other segments that were trimmed to their end.
      const trimmedName = kind === "elastic" ? batch.name : batch.unit;
      if (batch.skipped > 0) printNote(self, `skipped ${formatCount(batch.skipped, "trimmed record")} of ${trimmedName}`);
      const page = { records: recordsOf(batch) };
      await saver?.save(page, signal);
      await printPage(self, page, format);
    }
  } catch (error) {
    if (signal.aborted && error === signal.reason) return EXIT_CODE_INTERRUPTED;
    throw error;
  }
  await noteOtherMembers(self, group, topic.name);
  return 0;
}

function rejectPositionFlags(values: FlagValues, group: string, name: string): void {
  const reject = (flag: string, reason: string) =>
    new PicoError("settings", `${flag} cannot be combined with --group, ${reason}`, { flag });
  const start = ["--from", "--last", "--since", "--position"].find((flag) => values.isGiven(flag));
  if (start !== undefined) {
    const reset = `pico group reset ${shellQuote(group)} ${shellQuote(name)} --to start|end|TIME`;
    throw reject(start, `which continues from the group's offsets; move them with ${reset}`);
  }
  const part = ["--partition", "--segment"].find((flag) => values.isGiven(flag));
  if (part !== undefined) throw reject(part, "which shares all parts among the members; use one of them");
}

function recordsOf({ segment, records }: PicoGroupBatch): readonly PicoRecord[] {
  return segment === null ? records : records.map((record) => new TopicRecord(segment, record));
}

/** Without the note, a read would seem complete while other members are still reading their units. */
async function noteOtherMembers(self: ProgramProcess, group: PicoGroup, name: string): Promise<void> {
  const { units } = await group.describe();
  const unread = units
    .filter(({ unit, memberId }) => memberId !== null && parseUnit(unit, [name]).name === name)
    .reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  if (unread === 0) return;
  printNote(self, `other members have ${formatCount(unread, "record")} left to read; see pico group describe ${shellQuote(group.name)}`);
}
