/** The retention flags of `pico create` and `pico topic set`. */
import type { SettingsChanges } from "../../client/core/stream-handle.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { type FlagValues, invalidFlagValue, type RawValue } from "../framework/flag-values.ts";
import { parseDuration, parseSize } from "../framework/quantities.ts";

const NO_LIMIT = "none";

export function retentionFlags(defaultText: string): readonly FlagDefinition[] {
  return [
    defineCallFlag("--retention", "DURATION", "trim records older than this, such as 12h or 7d; none for no limit", defaultText),
    defineCallFlag("--retention-bytes", "SIZE", "trim the oldest records beyond this size, such as 10GiB; none for no limit", defaultText),
  ];
}

/** A flag that is not given is absent from the result, and `none` is null. Throws `settings`. */
export function readRetentionFlags(values: FlagValues): SettingsChanges {
  const age = values.text("--retention");
  const size = values.text("--retention-bytes");
  return {
    ...(age === null ? {} : { retentionMs: parseAgeLimit(age) }),
    ...(size === null ? {} : { retentionBytes: parseSizeLimit(size) }),
  };
}

/** A bare number is rejected: `--ttl` counts seconds and the protocol milliseconds, and the wrong guess would delete records. */
function parseAgeLimit(given: RawValue): number | null {
  if (given.text === NO_LIMIT) return null;
  const ms = parseDuration(given.text);
  if (ms !== null) return ms;
  if (/b$/i.test(given.text) && parseSize(given.text) !== null) throw invalidFlagValue(given, "is a size; use --retention-bytes");
  throw invalidFlagValue(given, "is not a duration; use a number with ms, s, m, h, d or w, such as 7d, or none for no limit");
}

function parseSizeLimit(given: RawValue): number | null {
  if (given.text === NO_LIMIT) return null;
  const bytes = parseSize(given.text);
  if (bytes !== null) return bytes;
  throw invalidFlagValue(given, "is not a size; use bytes or a number with a unit, such as 500MB or 10GiB, or none for no limit");
}
