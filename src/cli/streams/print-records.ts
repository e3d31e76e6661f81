/** What `pico read` and `pico tail` do: print a stream, one part of a topic, or a whole topic. */

import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { From } from "../../client/core/stream/stream-handle.ts";
import type { PicoRecord } from "../../client/pico/records.ts";
import type { PicoTopic } from "../../client/pico/topic.ts";
import type { TopicPage } from "../../client/pico/topic-page.ts";
import { lookUpShape } from "../../client/topic/look-up-shape.ts";
import { PicoError } from "../../lib/errors.ts";
import { readClientSettings, readRetryMs } from "../connection/client-flags.ts";
import { openPicoTopic, openStream, openTopic } from "../connection/open-stream.ts";
import { OutageNotice } from "../connection/outage-notice.ts";
import { CLI_PAGE_BYTES } from "../connection/pico-stream-client.ts";
import type { Decoding, ReadPage } from "../connection/stream-client.ts";
import { requireTopic } from "../connection/topic-detection.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { invalidFlagValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import { EXIT_CODE_INTERRUPTED, OutputClosed, type ProgramProcess } from "../framework/program-process.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { printPage } from "../output/record-lines.ts";
import { openPayloadSaver } from "../payload/save.ts";
import { partRequired, readPart } from "./part-flags.ts";
import { readRecordFormat, readStart } from "./read-flags.ts";

type PagePrinter = (page: ReadPage, signal?: AbortSignal) => Promise<void>;

/** `defaultStart` applies if no flag gives a start. Resolves with the exit code. */
export async function printRecords(
  call: CommandCall,
  defaultStart: "start" | "tail",
  accepts: (record: PicoRecord) => boolean = () => true,
  decoding: Decoding = true,
): Promise<number> {
  const { operands, values, self } = call;
  const [name = ""] = operands;
  const settings = await readClientSettings(values, self);
  const isFollowing = values.isOn("--follow");
  const start = readStart(values, self.clock.nowMs());
  const format = readRecordFormat(values, settings.protocol);
  const decode = values.isOn("--no-decode") ? false : decoding;
  const part = readPart(values);
  const notice = new OutageNotice(self, readRetryMs(values));
  const saver = openPayloadSaver(call, settings, notice);
  const print: PagePrinter = async (whole, signal) => {
    const page = "records" in whole ? { records: whole.records.filter(accepts) } : whole;
    await saver?.save(page, signal);
    await printPage(self, page, format);
  };
  const printTopic = (from: From<string>) =>
    printTopicPages(self, print, (signal) => topicPages(openPicoTopic(settings, name, notice), from, isFollowing, { decode, signal }));

  const position = values.text("--position");
  if (position !== null) {
    if (settings.protocol === "ds") throw unsupported("--position: Durable Streams cannot read a whole topic; use --protocol pico");
    return printTopic(position.text).catch(async (error: unknown) => {
      const topic = openTopic(settings, name);
      if (!isStreamError(error, "bad_request") || (await lookUpShape(topic)).kind !== "stream") throw error;
      throw invalidFlagValue(position, `applies to topics, and ${topic.name} is a plain stream; use --from`);
    });
  }
  const stream = openStream(settings, name, notice, part);
  let hasStarted = false;
  try {
    for await (const page of start === null && defaultStart === "tail"
      ? stream.tail(isFollowing, decode)
      : stream.read(start, isFollowing, decode)) {
      hasStarted = true;
      await print(page);
    }
    return 0;
  } catch (error) {
    if (part !== null) throw error;
    const topic = openTopic(settings, name);
    const shape = await requireTopic(error, topic);
    if (hasStarted) {
      const remedy = "run the command again to read the whole topic, or add --partition 0 for the records of the former stream";
      throw new PicoError("conflict", `${topic.name} became a topic during the read; ${remedy}`, {}, error);
    }
    if (settings.protocol === "ds")
      throw partRequired(topic.name, shape, "Durable Streams reads one at a time", ", or use --protocol pico");
    if (start === null || !("position" in start)) return printTopic(start ?? defaultStart);
    if (start.position.text === "0") return printTopic("start");
    throw partRequired(topic.name, shape, "--from counts within one of them", ", or use --since, --last or --position");
  }
}

/** From the tail and without `isFollowing`, yields the first records to arrive during one long poll. */
async function* topicPages(
  topic: PicoTopic,
  from: From<string>,
  isFollowing: boolean,
  given: { readonly decode: Decoding; readonly signal: AbortSignal },
): AsyncIterable<TopicPage> {
  const options = { bytesMax: CLI_PAGE_BYTES, ...given };
  if (from !== "tail" || isFollowing) return yield* topic.follow({ ...options, from, live: isFollowing ? "long-poll" : "off" });
  let page = await topic.read({ ...options, from });
  yield page;
  do {
    page = await topic.read({ ...options, from: page.next, wait: true });
    yield page;
  } while (!page.isUpToDate && !page.isEnd);
}

/** Prints the pages, and then the position after the last one. A first interrupt lets the current page finish, so that the two agree. */
async function printTopicPages(
  self: ProgramProcess,
  print: PagePrinter,
  read: (signal: AbortSignal) => AsyncIterable<TopicPage>,
): Promise<number> {
  const stopping = new AbortController();
  self.onStopSignal(() => (stopping.signal.aborted ? self.exitImmediately(EXIT_CODE_INTERRUPTED) : stopping.abort()));
  let position: string | null = null;
  try {
    for await (const page of read(stopping.signal)) {
      await print(page, stopping.signal);
      position = page.next;
    }
    return 0;
  } catch (error) {
    // The last records may not have been read from a closed output, and the error for a trimmed position names a better one.
    if (error instanceof OutputClosed || isStreamError(error, "offset_gone")) position = null;
    if (stopping.signal.aborted) return EXIT_CODE_INTERRUPTED;
    throw error;
  } finally {
    if (position !== null) self.errors.write(`position=${toPlainLine(position)}\n`);
  }
}
