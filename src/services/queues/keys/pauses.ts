/** Pauses single keys, and lists those that are paused. `state/keys/key-windows.ts` stores the pauses, and ends them. */
import { PicoError } from "../../../lib/errors.ts";
import { subcode } from "../../../wire/error-subcodes.ts";
import type { PausedKey } from "../../../wire/queue-keys.ts";
import { adviceForMoreRoom } from "../core/capacity.ts";
import type { QueueContext } from "../core/context.ts";
import { advance } from "../core/endings/settlement.ts";
import { keyOf } from "../state/entries/entry.ts";
import { tracksKeys } from "../state/entries/needed-fields.ts";
import type { QueueState } from "../state/state.ts";
import { Highest } from "./highest.ts";
import type { KeyName } from "./key-text.ts";

export function requireKeys({ state, queue }: QueueContext): void {
  if (tracksKeys(state.config.settings)) return;
  const problem = `queue ${JSON.stringify(queue)} does not keep track of keys`;
  throw new PicoError("conflict", `${problem}; set keyRateMax, keyConcurrencyMax or fair first`, subcode("keys_not_tracked"));
}

/**
 * Returns when the key's pause ends, or null if it has none now. A length of 0 ends the pause. No other length shortens it, so that a
 * handler cannot end the pause of an operator. The caller must store the change.
 */
export function pauseKey(context: QueueContext, name: KeyName, forMs: number): number | null {
  const { entries } = context.state;
  const { hash, text } = name.listed === null || isInUse(context.state, name.literal.hash) ? name.literal : name.listed;
  // A pause outlasts the setting that made the queue track keys, and can still be ended then.
  const endsPause = forMs === 0 && entries.keyWindows.pauses.has(hash);
  if (!endsPause) requireKeys(context);
  if (forMs === 0) {
    entries.resumeKey(hash);
    return null;
  }
  // A load may have brought back more ended windows than one call of `advance` drops.
  const nowMs = context.nowMs();
  while (!entries.keyWindows.hasRoomToPause(hash) && entries.keyWindows.nextDueAtMs <= nowMs) advance(context.state, nowMs);
  if (!entries.keyWindows.hasRoomToPause(hash)) {
    const problem = "the queue has no room to pause another key";
    throw new PicoError("capacity_exceeded", `${problem}; resume some keys, pause the whole queue, or ${adviceForMoreRoom(context.state)}`);
  }
  const untilMs = nowMs + forMs;
  const earlier = entries.keyWindows.pauses.get(hash);
  if (earlier !== undefined && earlier.untilMs >= untilMs) return earlier.untilMs;
  entries.pauseKey(hash, { untilMs, text });
  return untilMs;
}

/** Whether the key is paused, or has a job that is running or due. The key of a handler's job always is in use. */
function isInUse({ entries }: QueueState, key: number): boolean {
  if (entries.keyWindows.pauses.has(key) || entries.findWaiting(key) !== undefined) return true;
  return entries.leased().some((entry) => keyOf(entry) === key);
}

/** Returns the number of paused keys, and up to `limit` of them, beginning with the pause that ends last. */
export function listPauses({ entries }: QueueState, nowMs: number, limit: number): { readonly count: number; readonly keys: PausedKey[] } {
  const { pauses } = entries.keyWindows;
  const latest = new Highest(limit);
  let count = 0;
  for (const [key, { untilMs }] of pauses) {
    if (untilMs <= nowMs) continue;
    count += 1;
    latest.offer(key, untilMs);
  }
  return { count, keys: latest.list().map(({ key, score }) => ({ key: pauses.get(key)?.text ?? "", untilMs: score })) };
}
