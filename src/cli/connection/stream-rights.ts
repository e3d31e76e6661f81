/**
 * The streams of `pico admin tokens issue` and `pico auth sign`. If streams and rights alternate on the command line, as in
 * `--stream /a --read --prefix /b/ --write`, each right applies to the streams before it.
 */

import type { Matcher } from "../../domain/auth/matcher.ts";
import { VIEW_OPERATIONS } from "../../domain/auth/roles.ts";
import { OPERATION_GROUPS, STREAM_PERMISSIONS, type StreamMatcher, type StreamPermission } from "../../domain/auth/scope.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import type { FlagValues, RawValue } from "../framework/flag-values.ts";
import { parseStreamOperand } from "./open-stream.ts";
import { parseStreamPrefix } from "./scope-flags.ts";

const OPERATIONS_OF_SWITCH: Readonly<Record<string, readonly StreamPermission[]>> = {
  "--view": VIEW_OPERATIONS,
  "--read": OPERATION_GROUPS.stream.read,
  "--write": OPERATION_GROUPS.stream.write,
};
const STREAM_FLAGS = ["--prefix", "--stream"];
const RIGHT_FLAGS = [...Object.keys(OPERATIONS_OF_SWITCH), "--op", "--ops"];

/** Some flags that name streams, and the rights that follow them. Only the first may lack streams, and only the last rights. */
interface Section {
  readonly streams: RawValue[];
  readonly rights: RawValue[];
}

/** Returns the streams, for a token in which they all have the same rights. */
export function readStreams(values: FlagValues): Matcher[] {
  return STREAM_FLAGS.flatMap((flag) => values.list(flag).map(matcherOf));
}

/**
 * Returns the streams with the operations of each, which include those of a role. Returns null if all have the same. Throws `settings`
 * if the order of the flags does not tell which right is for which stream. That error shows `example`, a clear order in the command's flags.
 */
export function readStreamsWithRights(
  values: FlagValues,
  example: string,
  ofRole: readonly StreamPermission[] = [],
): StreamMatcher[] | null {
  const sections = sectionsOf(values);
  const withStreams = sections.filter(({ streams }) => streams.length > 0);
  const withRights = sections.filter(({ rights }) => rights.length > 0);
  const isOneList = withStreams.length <= 1 && withRights.length <= 1;
  if (isOneList || readStreams(values).length <= 1) return null;
  const operationsOfSection = ({ rights }: Section): StreamPermission[] => [...new Set([...ofRole, ...rights.flatMap(operationsOf)])];
  // Without a role, streams that no right follows would allow nothing. So they are meant to have those that are named.
  const compared = ofRole.length === 0 ? withRights : sections;
  if (new Set(compared.map((section) => operationsOfSection(section).sort().join())).size === 1) return null;
  if (withStreams.length < sections.length || withRights.length < sections.length) throw unclearOrder(reorder(sections) ?? example);
  return sections.flatMap((section) => section.streams.map((given) => ({ ...matcherOf(given), ops: operationsOfSection(section) })));
}

function sectionsOf(values: FlagValues): Section[] {
  const sections: Section[] = [];
  for (const given of values.inOrder([...STREAM_FLAGS, ...RIGHT_FLAGS])) {
    const isStream = STREAM_FLAGS.includes(given.origin);
    if (!isStream && operationsOf(given).length === 0) continue;
    let section = sections.at(-1);
    if (section === undefined || (isStream && section.rights.length > 0)) {
      section = { streams: [], rights: [] };
      sections.push(section);
    }
    (isStream ? section.streams : section.rights).push(given);
  }
  return sections;
}

function matcherOf(given: RawValue): Matcher {
  return given.origin === "--prefix" ? parseStreamPrefix(given) : { exact: parseStreamOperand(given.text) };
}

/** An `--op` may also name operations on the cluster or on tokens, which belong to no stream. */
function operationsOf({ origin, text }: RawValue): readonly StreamPermission[] {
  const words = text.split(",").map((word) => word.trim());
  return OPERATIONS_OF_SWITCH[origin] ?? STREAM_PERMISSIONS.filter((permission) => words.includes(permission));
}

/** If each right comes before its streams, returns the flags with each right after them. */
function reorder(sections: readonly Section[]): string | null {
  const hasRightsFirst = sections[0]?.streams.length === 0 && sections.at(-1)?.rights.length === 0;
  if (!hasRightsFirst) return null;
  const spell = ({ origin, text }: RawValue): string => (origin in OPERATIONS_OF_SWITCH ? origin : `${origin} ${shellQuote(text)}`);
  const swapped = sections.slice(1).flatMap(({ streams }, at) => [...streams, ...(sections[at]?.rights ?? [])]);
  return swapped.map(spell).join(" ");
}

export function unclearOrder(example: string): PicoError {
  const message = `it is unclear which streams each right is for; follow each stream with its rights, as in ${example}`;
  return new PicoError("settings", message, { flag: "--stream" });
}
