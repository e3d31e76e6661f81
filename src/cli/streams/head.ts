/** `pico head`: where a stream starts and ends. */
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import { normalizeName, type PartSelector } from "../../client/core/stream/stream-path.ts";
import type { TopicHandle } from "../../client/topic/handle.ts";
import { HEADER_SETTINGS } from "../../wire/stream-settings.ts";
import { type ClientSettings, readClientSettings } from "../connection/client-flags.ts";
import { openStream, openTopic } from "../connection/open-stream.ts";
import { isTopicError } from "../connection/topic-detection.ts";
import { type CommandDetails, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { describeSettings, sectionsInUse } from "../framework/setting-flags.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { describeShape, encodeStreamJson, printLines, type StreamSummary } from "../output/stream-lines.ts";
import { PART_FLAGS, readPart } from "./part-flags.ts";

export const HEAD_COMMAND: CommandDetails = {
  description: [
    'Prints one line, for example "start=0 next=3 closed=false type=text/plain". start is the first readable position, and next is ' +
      'the position that the next record will get. Retention limits follow if the stream has any, as in "retention=7d". If the ' +
      'stream does not exist, prints "not found" and exits with 1.',
    'For a topic, "partitions=8" or "segments=1..64" replaces the positions. pico topic describe shows those of every segment.',
  ],
  operands: [STREAM_OPERAND],
  flags: [...PART_FLAGS, defineCallFlag("--json", null, "print a JSON object, which also has the TTL and the expiry", null)],
  isClient: true,
  examples: [
    { line: "pico head /logs/app", description: "show the stream's positions and content type" },
    { line: "pico head /logs/app --json | jq .next", description: "print only the next position" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const settings = await readClientSettings(values, self);
    const part = readPart(values);
    try {
      const summary = await summarize(settings, name, part);
      await printLines(self, [values.isOn("--json") ? encodeStreamJson(summary) : describe(summary)]);
      return 0;
    } catch (error) {
      if (!isStreamError(error, "not_found")) throw error;
      self.errors.write(`not found${part === null ? "" : await describeMissingPart(openTopic(settings, name), part)}\n`);
      return 1;
    }
  },
};

/** The response to HEAD has no message, so it does not say whether the topic or only the part is missing. */
async function describeMissingPart(topic: TopicHandle, part: PartSelector): Promise<string> {
  const exists = await topic.head().then(
    () => true,
    () => false,
  );
  const missing = "segment" in part ? `segment ${part.segment}` : `partition ${part.partition}`;
  return exists ? toPlainLine(`: ${topic.name} has no ${missing}; pico topic describe lists them`) : "";
}

async function summarize(settings: ClientSettings, name: string, part: PartSelector | null): Promise<StreamSummary> {
  try {
    return { ...(await openStream(settings, name, null, part).head()), name: normalizeName(name) };
  } catch (error) {
    if (!isTopicError(error)) throw error;
    const { kind, partitions, minSegments, maxSegments, ...state } = await openTopic(settings, name).head();
    const topic = { kind, partitions, minSegments, maxSegments };
    return { ...state, name: normalizeName(name), start: null, next: null, ttlSeconds: null, expiresAtMs: null, topic };
  }
}

function describe(info: StreamSummary): string {
  const { start, next, isClosed, contentType, topic } = info;
  const extent = topic === undefined ? `start=${start} next=${next}` : describeShape(topic);
  const line = `${extent} closed=${isClosed} type=${contentType === "" ? "-" : contentType}`;
  return [line, ...describeSettings(sectionsInUse(HEADER_SETTINGS, info), info)].join(" ");
}
