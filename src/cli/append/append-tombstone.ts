/** `pico append --tombstone`: appends one record with a null body, which deletes its key in a compacted stream. */

import { PicoError } from "../../lib/errors.ts";
import { readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openPicoTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { readPart } from "../streams/part-flags.ts";
import { checkTarget, formatSingleAck, LINE_FLAGS } from "./append-file.ts";
import { readRecordFlags } from "./record-flags.ts";
import { readTimeFlags } from "./record-time.ts";

export async function appendTombstone({ operands: [name = ""], values, self }: CommandCall): Promise<number> {
  const settings = await readClientSettings(values, self);
  for (const flag of [...LINE_FLAGS, "--file", "--content-type"]) values.assertAtMostOne(["--tombstone", flag]);
  const key = values.text("--key")?.text;
  if (key === undefined) throw new PicoError("settings", "--tombstone needs the key to delete; add --key", { flag: "--tombstone" });
  const time = readTimeFlags(values, settings.protocol);
  const eventTimeMs = "fixed" in time ? time.fixed : null;
  const record = { key, headers: readRecordFlags(values, settings.protocol).headers, body: null, eventTimeMs };
  const topic = openPicoTopic(settings, name, new OutageNotice(self, readRetryMs(values)));
  const { kind, partition } = await checkTarget(topic, readPart(values));
  const ack = partition === null ? (await topic.append(record)).parts[0] : await topic.partition(partition).append(record);
  self.errors.write(formatSingleAck(kind, ack));
  return 0;
}
