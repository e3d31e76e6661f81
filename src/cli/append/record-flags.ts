/** The flags of `pico append` that give records a key and headers. */
import type { PicoHeaderInput } from "../../client/pico/record-input.ts";
import { RECORD_HEADERS_MAX } from "../../domain/limits.ts";
import { PicoError } from "../../lib/errors.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { unsupported } from "../framework/format-error.ts";
import type { Protocol } from "../profiles/config-file.ts";
import type { KeySource } from "./record-key.ts";

export const RECORD_FLAGS: readonly FlagDefinition[] = [
  { ...defineCallFlag("--key", "KEY", "key of every record", null), short: "-k" },
  defineCallFlag("--key-field", "FIELD", "take each record's key from this field of its JSON value, such as id or user.id", null),
  { ...defineCallFlag("--header", "NAME=VALUE", "header of every record; may be repeated", null), short: "-H", isRepeatable: true },
];

export interface RecordSettings {
  readonly key: KeySource;
  readonly headers: readonly PicoHeaderInput[];
}

/** Throws `settings`, or `unsupported` if the protocol cannot carry what the flags ask for. */
export function readRecordFlags(values: FlagValues, protocol: Protocol): RecordSettings {
  values.assertAtMostOne(["--key", "--key-field"]);
  const used = RECORD_FLAGS.find(({ flag }) => values.isGiven(flag));
  if (protocol === "ds" && used !== undefined) {
    throw unsupported(`${used.flag}: Durable Streams carries no keys or headers; use --protocol pico`);
  }
  const headers = values.list("--header").map(parseHeader);
  if (headers.length > RECORD_HEADERS_MAX) {
    const message = `--header is given ${headers.length} times, but a record has at most ${RECORD_HEADERS_MAX} headers`;
    throw new PicoError("settings", message, { flag: "--header" });
  }
  const field = values.text("--key-field");
  return { key: field === null ? { fixed: values.text("--key")?.text ?? null } : { field: field.text }, headers };
}

/** Accepts `name=value`, `name:value` and `name: value`. The first `=` or `:` ends the name. */
function parseHeader(given: RawValue): PicoHeaderInput {
  const [, name, value = ""] = /^([^=:]+)(?:=|: *)(.*)$/s.exec(given.text) ?? [];
  if (name === undefined) throw invalidFlagValue(given, "is not a header; use NAME=VALUE, such as source=shop");
  return { name, value };
}
