/** The flags of `pico create` and `pico topic set` that concern the continuous export. */
import type { FilesChanges } from "../../client/core/files.ts";
import { FILES_INTERVAL_MS_MAX, FILES_INTERVAL_MS_MIN } from "../../lib/limits.ts";
import { OCTET_STREAM } from "../../lib/mime.ts";
import { FILE_FORMATS } from "../../metadata/commands/file-commands.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { parseDuration } from "../framework/quantities.ts";
import { shellQuote } from "../framework/shell-quote.ts";
import { toPlainLine } from "../framework/terminal-text.ts";

const CHOICES = [...FILE_FORMATS, "off"] as const;

export function filesFlags(formatDefault: string, intervalDefault: string): readonly FlagDefinition[] {
  return [
    defineCallFlag("--files", CHOICES.join("|"), "have the server write the records as files continuously", formatDefault),
    defineCallFlag("--files-interval", "DURATION", "end each file this long after its first record, from 1s to 24h", intervalDefault),
  ];
}

/** A flag that is not given is absent from the result, and `off` and `default` are null. Throws `settings`. */
export function readFilesFlags(values: FlagValues): FilesChanges {
  const format = values.choice("--files", CHOICES);
  const interval = values.text("--files-interval");
  return {
    ...(format === null ? {} : { files: format === "off" ? null : format }),
    ...(interval === null ? {} : { filesIntervalMs: parseInterval(interval) }),
  };
}

/** Warns that a query would find nothing in the JSON of a stream with the default type, as Kafka clients create it. */
export function warnAboutDefaultType(self: Pick<ProgramProcess, "errors">, name: string): void {
  const problem = `${toPlainLine(name)} has the content type ${OCTET_STREAM}, so its files hold the bodies as binary data`;
  self.errors.write(`pico: ${problem}; if they are JSON, run: pico topic set ${shellQuote(name)} --content-type application/json\n`);
}

function parseInterval(given: RawValue): number | null {
  if (given.text === "default") return null;
  const ms = parseDuration(given.text);
  if (ms !== null && ms >= FILES_INTERVAL_MS_MIN && ms <= FILES_INTERVAL_MS_MAX) return ms;
  throw invalidFlagValue(given, "is not a duration from 1s to 24h; use a number with s, m or h, such as 1m, or default");
}
