/** `pico append --file`: uploads a file as a payload, and appends one record that refers to it. */

import { openAsBlob } from "node:fs";
import fs from "node:fs/promises";
import { basename, resolve } from "node:path";
import type { TopicAppendPart } from "../../client/core/errors/topic-append-part.ts";
import type { PartSelector } from "../../client/core/stream/stream-path.ts";
import type { PayloadRecordOptions } from "../../client/pico/payload-record.ts";
import type { PicoAppendResult } from "../../client/pico/stream.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import { lookUpShape } from "../../client/topic/look-up-shape.ts";
import type { TopicKind } from "../../client/topic/settings.ts";
import { FILE_NAME_HEADER } from "../../domain/file-name.ts";
import { PAYLOAD_BYTES_MAX } from "../../domain/limits.ts";
import { errnoOf } from "../../io/storage/file/errors.ts";
import { messageOf } from "../../lib/errors.ts";
import { formatBytes } from "../../lib/format-count.ts";
import { readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { unlessDenied } from "../connection/credential.ts";
import { openPicoTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { contentTypeOfFile } from "../payload/file-types.ts";
import { formatProgressBar } from "../payload/progress-bar.ts";
import { readPart } from "../streams/part-flags.ts";
import { readRecordFlags } from "./record-flags.ts";

/** These describe an input of lines. */
export const LINE_FLAGS = ["--key-field", "--event-time-field", "--batch", "--from-line", "--encoding"] as const;

export async function appendFile({ operands: [name = ""], values, self }: CommandCall, file: RawValue): Promise<number> {
  const settings = await readClientSettings(values, self);
  if (settings.protocol === "ds") throw unsupported("--file: Durable Streams has no payloads; use --protocol pico");
  for (const flag of [...LINE_FLAGS, "--event-time"]) values.assertAtMostOne(["--file", flag]);
  const { key, headers } = readRecordFlags(values, settings.protocol);
  const part = readPart(values);
  const progress = new ProgressLine(self);
  const topic = openPicoTopic(settings, name, new OutageNotice(self, readRetryMs(values), progress));
  const source = await openFile(file, self.workingDirectory);
  const options: PayloadRecordOptions = {
    key: "fixed" in key ? key.fixed : null,
    headers,
    // A name in --header takes precedence.
    fileName: headers.some(({ name: header }) => header === FILE_NAME_HEADER) ? null : basename(file.text),
    contentType: values.text("--content-type")?.text ?? contentTypeOfFile(file.text),
    onProgress: (state) => progress.show(() => formatProgressBar(state)),
  };
  // Finds a wrong name or address before the file is hashed.
  const { kind, partition } = await checkTarget(topic, part);
  const appended =
    partition === null
      ? topic.appendPayload(source, options).then(({ parts }) => parts[0])
      : topic.partition(partition).appendPayload(source, options);
  const ack = await appended.finally(() => progress.clear());
  self.errors.write(formatSingleAck(kind, ack));
  return 0;
}

/** `kind` is null if the token may not look the name up, and `partition` if the record is routed by its key. */
export async function checkTarget(
  topic: PicoTopic,
  part: PartSelector | null,
): Promise<{ readonly kind: TopicKind | null; readonly partition: number | null }> {
  const kind = (await unlessDenied(lookUpShape(topic)))?.kind ?? null;
  if (part === null || !("partition" in part)) return { kind, partition: null };
  if (kind === "elastic") throw unsupported(`${topic.name} has segments, which take records only by key; omit --partition`);
  return { kind, partition: part.partition };
}

export function formatSingleAck(kind: TopicKind | null, ack: TopicAppendPart | PicoAppendResult | undefined): string {
  const segment = kind !== "stream" && kind !== null && ack !== undefined && "segment" in ack ? `segment=${ack.segment} ` : "";
  return `${segment}start=${ack?.start ?? "-"} next=${ack?.next ?? "-"}\n`;
}

/** Throws `settings`. */
async function openFile(file: RawValue, workingDirectory: string): Promise<Blob> {
  const path = resolve(workingDirectory, file.text);
  const stats = await fs
    .access(path, fs.constants.R_OK)
    .then(() => fs.stat(path))
    .catch((error: unknown) => {
      throw invalidFlagValue(
        file,
        errnoOf(error) === "ENOENT" ? "does not exist; give the path of a file" : `cannot be read: ${messageOf(error)}`,
      );
    });
  if (!stats.isFile()) throw invalidFlagValue(file, "is not a regular file; it is read twice, so write a pipe's data to a file first");
  if (stats.size > PAYLOAD_BYTES_MAX) {
    throw invalidFlagValue(file, `has ${formatBytes(stats.size)}, but a payload has at most ${formatBytes(PAYLOAD_BYTES_MAX)}; split it`);
  }
  return openAsBlob(path);
}
