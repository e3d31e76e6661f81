/** `pico create`: creates a stream if it does not exist. */
import { OFFSET_MAX } from "../../lib/limits.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";

const CONTENT_TYPE_DEFAULT = "application/octet-stream";

export const CREATE_COMMAND: CommandDefinition = {
  name: "create",
  summary: "create a stream",
  description: [
    'Prints "created=true" on stderr, or "created=false" if the stream already exists with the same settings. Fails if it exists with ' +
      "different settings.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--content-type", "TYPE", "content type of the stream's data", CONTENT_TYPE_DEFAULT),
    defineCallFlag("--ttl", "SECONDS", "delete the stream after this long without a read or append", "never"),
  ],
  isClient: true,
  examples: [
    { line: "pico create /logs/app --content-type text/plain", description: "create a text stream" },
    { line: "pico create /sessions/42 --ttl 3600", description: "create a stream that expires after an hour without activity" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const contentType = values.text("--content-type")?.text ?? CONTENT_TYPE_DEFAULT;
    const ttlSeconds = values.number("--ttl", 0, OFFSET_MAX);
    const isNew = await openStream(readClientSettings(values), name, null).create(contentType, ttlSeconds);
    self.errors.write(`created=${isNew}\n`);
    return 0;
  },
};
