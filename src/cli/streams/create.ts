/** `pico create`: creates a stream if it does not exist. */
import { OFFSET_MAX } from "../../lib/limits.ts";
import { readClientSettings } from "../connection/client-flags.ts";
import { openStream } from "../connection/open-stream.ts";
import { type CommandDefinition, STREAM_OPERAND } from "../framework/command-definition.ts";
import { defineCallFlag } from "../framework/flag-definition.ts";
import { readSeconds } from "../framework/quantities.ts";
import { readRetentionFlags, retentionFlags } from "./retention-flags.ts";

const CONTENT_TYPE_DEFAULT = "application/octet-stream";

export const CREATE_COMMAND: CommandDefinition = {
  name: "create",
  summary: "create a stream",
  description: [
    'Prints "created=true" on stderr, or "created=false" if the stream already exists with the same settings. Fails if it exists with ' +
      "different settings.",
    "Retention trims a stream's oldest records, and pico topic set changes it later. A TTL deletes the whole stream.",
  ],
  operands: [STREAM_OPERAND],
  flags: [
    defineCallFlag("--content-type", "TYPE", "content type of the stream's data", CONTENT_TYPE_DEFAULT),
    defineCallFlag("--ttl", "DURATION", "delete the stream after this long without a read or append: seconds, or as in 1h", "never"),
    ...retentionFlags("none"),
  ],
  isClient: true,
  examples: [
    { line: "pico create /logs/app --content-type text/plain", description: "create a text stream" },
    { line: "pico create /sessions/42 --ttl 1h", description: "create a stream that expires after an hour without activity" },
    { line: "pico create /events --retention 7d --retention-bytes 10GiB", description: "keep a week of records, but at most 10 GiB" },
  ],
  async run({ operands: [name = ""], values, self }) {
    const contentType = values.text("--content-type")?.text ?? CONTENT_TYPE_DEFAULT;
    const ttlSeconds = readSeconds(values, "--ttl", OFFSET_MAX);
    const { retentionMs = null, retentionBytes = null } = readRetentionFlags(values);
    const isNew = await openStream(readClientSettings(values), name, null).create({
      contentType,
      ...(ttlSeconds === null ? {} : { ttlSeconds }),
      ...(retentionMs === null ? {} : { retentionMs }),
      ...(retentionBytes === null ? {} : { retentionBytes }),
    });
    self.errors.write(`created=${isNew}\n`);
    return 0;
  },
};
