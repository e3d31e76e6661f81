/**
 * The streams of `pico admin tokens issue` and `pico auth sign`. If streams and rights alternate on the command line, as in
 * `--stream /a --read --prefix /b/ --write`, each right applies to the streams before it.
 * A role and the consumer groups are for the whole token, so an order that seems to give them to some streams is refused.
 */

import type { Matcher } from "../../domain/auth/matcher.ts";
import { ROLES, scopeOfRole, VIEW_OPERATIONS } from "../../domain/auth/roles.ts";
import { OPERATION_GROUPS, STREAM_PERMISSIONS, type StreamMatcher, type StreamPermission } from "../../domain/auth/scope.ts";
import { sharedPermissionsOf } from "../../domain/auth/scope-operations.ts";
import { PicoError } from "../../lib/errors.ts";
import { shellQuote } from "../../lib/shell-quote.ts";
import type { FlagValues, RawValue } from "../framework/flag-values.ts";
import { parseExactStream, parseStreamPrefix } from "./scope-flags.ts";

const OPERATIONS_OF_SWITCH: Readonly<Record<string, readonly StreamPermission[]>> = {
  "--view": VIEW_OPERATIONS,
  "--read": OPERATION_GROUPS.stream.read,
  "--write": OPERATION_GROUPS.stream.write,
};
const STREAM_FLAGS = ["--prefix", "--stream"];
const RIGHT_FLAGS = [...Object.keys(OPERATIONS_OF_SWITCH), "--op", "--ops", "--role"];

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
 * Returns the streams with the operations of each, or null if all have the same. Throws `settings` if the order of the flags does not
 * tell what is for which stream. That error shows `example`, a clear order in the command's flags.
 *
 * The parser does not tell where `operands` stood among the flags. They count as coming first, and nothing is bound to them.
 */
export function readStreamsWithRights(values: FlagValues, example: string, operands: readonly string[] = []): StreamMatcher[] | null {
  const ofOperands = operands.map((text) => ({ text, origin: "--stream" }));
  const flags = [...ofOperands, ...values.inOrder([...STREAM_FLAGS, ...RIGHT_FLAGS, "--group"])];
  if (flags.filter(namesStream).length <= 1) return null;
  const hasSeveral = (flag: string): boolean => new Set(values.list(flag).map(({ text }) => text)).size > 1;
  if (operands.length > 0 && hasSeveral("--ops")) throw unclearOrder(example);
  if (groupsAlternate(flags) || (operands.length > 0 && hasSeveral("--group"))) throw groupsOfSomeStreams(values.list("--group"));

  const sections = sectionsOf(flags);
  const withRights = sections.filter(({ rights }) => rights.length > 0);
  const startsWithRights = sections[0]?.streams.length === 0;
  const endsWithRights = sections.at(-1)?.rights.length !== 0;
  if (withRights.length === 0) return null;
  if (new Set(withRights.map((section) => operationsOfSection(section).sort().join())).size === 1) {
    if (startsWithRights || endsWithRights) return null;
    const streamsFirst = [...flags.filter(namesStream), ...(withRights[0]?.rights ?? [])].map(spell).join(" ");
    throw unclearOrder(`${example}; to give all the same rights, name the streams first, as in ${streamsFirst}`);
  }
  if (startsWithRights && !endsWithRights) throw unclearOrder(spellSections(withRightsLast(sections)));
  if (startsWithRights || !endsWithRights) throw unclearOrder(`${example}; to give all the same rights, name the streams first`);
  if (values.isGiven("--role")) throw roleOfSomeStreams(sections);
  return sections.flatMap((section) => section.streams.map((given) => ({ ...matcherOf(given), ops: operationsOfSection(section) })));
}

function namesStream({ origin }: RawValue): boolean {
  return STREAM_FLAGS.includes(origin);
}

/** Whether a group stands between two streams, or a stream between two groups. */
function groupsAlternate(flags: readonly RawValue[]): boolean {
  const kinds = flags.filter((given) => namesStream(given) || given.origin === "--group").map(namesStream);
  return kinds.filter((kind, at) => kind !== kinds[at - 1]).length > 2;
}

function sectionsOf(flags: readonly RawValue[]): Section[] {
  const sections: Section[] = [];
  for (const given of flags) {
    const isStream = namesStream(given);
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
  return given.origin === "--prefix" ? parseStreamPrefix(given) : parseExactStream(given);
}

function operationsOfSection({ rights }: Section): StreamPermission[] {
  return [...new Set(rights.flatMap(operationsOf))];
}

/** An `--op` may also name operations on the cluster or on tokens, which belong to no stream. */
function operationsOf({ origin, text }: RawValue): readonly StreamPermission[] {
  if (origin === "--group") return [];
  const role = ROLES.find((name) => origin === "--role" && name === text);
  if (role !== undefined) {
    const allowed = sharedPermissionsOf(scopeOfRole(role, { isNarrowed: true }));
    return STREAM_PERMISSIONS.filter((permission) => allowed.has(permission));
  }
  const words = text.split(",").map((word) => word.trim());
  return OPERATIONS_OF_SWITCH[origin] ?? STREAM_PERMISSIONS.filter((permission) => words.includes(permission));
}

/** For a command line on which each right comes before its streams. */
function withRightsLast(sections: readonly Section[]): Section[] {
  return sections.slice(1).map(({ streams }, at) => ({ streams, rights: sections[at]?.rights ?? [] }));
}

/** Spells a role as its operations, because only those can be bound to streams. */
function spellSections(sections: readonly Section[]): string {
  const flags = sections.flatMap(({ streams, rights }) => [...streams, ...rights]);
  return flags.map((given) => (given.origin === "--role" ? `--op ${operationsOf(given).join(",")}` : spell(given))).join(" ");
}

function spell({ origin, text }: RawValue): string {
  return origin in OPERATIONS_OF_SWITCH ? origin : `${origin} ${shellQuote(text)}`;
}

function roleOfSomeStreams(sections: readonly Section[]): PicoError {
  const remedy = `follow each stream with its operations, as in ${spellSections(sections)}, and add --admin-read to see the cluster`;
  return new PicoError("settings", `a role applies to all streams of a token; ${remedy}`, { flag: "--role" });
}

function groupsOfSomeStreams(groups: readonly RawValue[]): PicoError {
  const remedy = `name each stream with --stream or --prefix and put ${groups.map(spell).join(" ")} last, or use one token for each group`;
  return new PicoError("settings", `a group applies to all streams of a token; ${remedy}`, { flag: "--group" });
}

function unclearOrder(example: string): PicoError {
  const message = `it is unclear which streams each right is for; follow each stream with its rights, as in ${example}`;
  return new PicoError("settings", message, { flag: "--stream" });
}
