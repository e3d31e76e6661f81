/** `pico head`: where a stream starts and ends. */
import { isStreamError } from "../../client/core/stream-error.ts";
import { normalizeName } from "../../client/core/stream-path.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import type { StreamInfo } from "../connection/stream-client.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { describeRetention, encodeStreamJson, printLines } from "../output/stream-lines.ts";

export const HEAD_COMMAND: CommandDefinition = {
  name: "head",
  summary: "print where a stream starts and ends",
  description: [
    'Prints one line, for example "start=0 next=3 closed=false type=text/plain". start is the first readable position, and next is ' +
      'the position that the next record will get. Retention limits follow if the stream has any, as in "retention=7d". If the ' +
      'stream does not exist, prints "not found" and exits with 1.',
  ],
  operands: [STREAM_OPERAND],
  flags: [defineCallFlag("--json", null, "print a JSON object, which also has the TTL and the expiry", null)],
  isClient: true,
  examples: [
    { line: "pico head /logs/app", description: "show the stream's positions and content type" },
    { line: "pico head /logs/app --json | jq .next", description: "print only the next position" },
  ],
  async run({ operands: [name = ""], values, self }) {
    try {
      const info = await openStream(readClientSettings(values), name, null).head();
      await printLines(self, [values.isOn("--json") ? encodeStreamJson({ ...info, name: normalizeName(name) }) : describe(info)]);
      return 0;
    } catch (error) {
      if (!isStreamError(error, "not_found")) throw error;
      self.errors.write("not found\n");
      return 1;
    }
  },
};

function describe(info: StreamInfo): string {
  const { start, next, isClosed, contentType } = info;
  const hasRetention = info.retentionMs !== null || info.retentionBytes !== null;
  const line = `start=${start} next=${next} closed=${isClosed} type=${contentType === "" ? "-" : contentType}`;
  return hasRetention ? `${line} ${describeRetention(info)}` : line;
}
