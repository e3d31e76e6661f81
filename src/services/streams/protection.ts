/**
 * The rule of the setting `protected`, which every protocol shares: no request may remove records from a protected stream, topic or
 * queue, or change its settings so that the server would. Retention and compaction as they are set go on, and so do a queue's own trims,
 * unless they are only its default and the stream itself was protected (`queues/core/trim-rule.ts`).
 *
 * A delete is refused when its command is applied, so it cannot overtake the setting. For the rest, refresh the view first.
 */

import { PicoError } from "../../lib/errors.ts";
import { refusesDelete } from "../../metadata/apply/further-erasures.ts";
import type { StreamSettings } from "../../metadata/commands/command.ts";
import { changeRetention, type RetentionChange, withRetention } from "../../metadata/commands/retention.ts";
import { isCompacted, isProtected, type OptionsChange, retentionInForce, withOptions } from "../../metadata/commands/stream-options.ts";
import type { View } from "../../metadata/state/view.ts";
import { optionOf, RETENTION_SETTINGS } from "../../wire/stream-settings.ts";

export interface SettingsUpdate {
  readonly retention: RetentionChange;
  readonly options?: OptionsChange | undefined;
}

/** What a change of settings does to the safety of the records. */
export interface ChangeEffects {
  /** The settings that now remove more, such as `retentionMs from none to 1000`. */
  readonly removals: readonly string[];
  /** Null if it stays as it is. */
  readonly protection: "on" | "off" | null;
}

export const NO_EFFECTS: ChangeEffects = { removals: [], protection: null };

/** Lowering one of these makes compaction remove records earlier. */
const COMPACTION_DELAYS = ["compactMinLagMs", "tombstoneRetentionMs"] as const;

/** Returns the settings of the stream or topic, or null if there is none. */
export function settingsOfName(view: View, name: string): StreamSettings | null {
  const found = view.topics.byName(name) ?? view.streamByName(name);
  return found === null || ("isDeleted" in found && found.isDeleted) ? null : found.settings;
}

export function isProtectedName(view: View, name: string): boolean {
  return isProtected(settingsOfName(view, name) ?? {});
}

/** `refused` completes the phrase "it cannot", as "be deleted" does. */
export function protectedError(name: string, refused: string): PicoError {
  const remedy = `run pico topic set ${operandOf(name)} --no-protected, or set protected to false in its configuration`;
  return new PicoError("protected", `${name} is protected, so it cannot ${refused}; to turn that off, ${remedy}`);
}

/** For a request that deletes other things first, and must not stop half-way. */
export function checkNoErasure(view: View, name: string): void {
  const scopeId = view.topics.byName(name)?.topicId ?? view.streamByName(name)?.streamId;
  if (scopeId !== undefined && refusesDelete(view, scopeId)) throw erasingError(name);
}

export function erasingError(name: string): PicoError {
  const remedy = `wait for it with pico erase ${operandOf(name)}`;
  return new PicoError("conflict", `${name} cannot be deleted until its erasure has removed the records from the store; ${remedy}`);
}

export function protectedQueueError(queue: string, refused: string): PicoError {
  const remedy = `run pico queue set ${operandOf(queue)} --no-protected, or set protected to false in its settings`;
  return new PicoError("protected", `queue ${JSON.stringify(queue)} is protected, so it cannot ${refused}; to turn that off, ${remedy}`);
}

/** A command in a message gets pasted into a shell, so it has the name only if that needs no quotes. */
function operandOf(name: string): string {
  return /^[\w/][\w/.-]*$/.test(name) ? name : "NAME";
}

/** Throws `protected` if the change would remove records, unless it also turns the protection off. */
export function checkSettingsChange(name: string, before: StreamSettings, { retention, options }: SettingsUpdate): ChangeEffects {
  const after = withOptions<StreamSettings>(withRetention(before, changeRetention(before.retention, retention)), options);
  const removals = removalsOf(before, after);
  checkLifetime(name, after);
  if (isProtected(before) !== isProtected(after)) return { removals, protection: isProtected(after) ? "on" : "off" };
  if (isProtected(after) && removals.length > 0) throw protectedError(name, `change ${removals.join(" and ")}, which removes records`);
  return { removals, protection: null };
}

/** Throws `bad_request` for a protected stream that would expire. Its lifetime cannot be changed, so nothing could save it. */
export function checkLifetime(name: string, settings: StreamSettings): void {
  if (!isProtected(settings) || (settings.ttlSeconds === null && settings.expiresAtMs === null)) return;
  const message = `${name} cannot be protected, because its TTL or expiry would delete it; use a stream with retention instead`;
  throw new PicoError("bad_request", message, { what: "protected" });
}

function removalsOf(before: StreamSettings, after: StreamSettings): string[] {
  const removals: string[] = [];
  const noteIfLower = (setting: string, from: number | null, to: number | null): void => {
    if (to !== null && (from === null || to < from)) removals.push(`${setting} from ${from ?? "none"} to ${to}`);
  };
  const limitsOf = (settings: StreamSettings): Readonly<Record<string, number | null>> => retentionInForce(settings) ?? {};
  for (const { name, key = name } of RETENTION_SETTINGS) noteIfLower(name, limitsOf(before)[key] ?? null, limitsOf(after)[key] ?? null);
  noteIfLower("tableRetentionDays", optionOf(before, "tableRetentionDays"), optionOf(after, "tableRetentionDays"));
  if (!isCompacted(after)) return removals;
  if (!isCompacted(before)) return [...removals, "compact from false to true"];
  for (const setting of COMPACTION_DELAYS) noteIfLower(setting, optionOf(before, setting), optionOf(after, setting));
  return removals;
}
