/** Resolves the offset at which a read starts. */
import { PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { ReadPosition, SincePosition, TaggedPosition } from "../read-position.ts";

/** Throws `bad_request` above `tail`, `offset_gone` below `startOffset`. */
export function resolvePosition(position: Exclude<ReadPosition, SincePosition | TaggedPosition>, entry: StreamEntry, tail: number): number {
  const { startOffset, settings } = entry;
  if (position === "default") return resolvePosition(settings.retention === undefined ? 0 : "start", entry, tail);
  if (position === "tail") return tail;
  if (position === "start") return startOffset;
  if (typeof position === "object") return Math.max(startOffset, tail - position.lastCount);
  if (position > tail) {
    throw new PicoError("bad_request", `offset ${position} is above the tail ${tail}: read from ${startOffset} to ${tail}`, {
      what: "offset",
      start: startOffset,
      tail,
    });
  }
  if (position < startOffset) {
    throw new PicoError("offset_gone", `offset ${position} has been trimmed: read from ${startOffset} to ${tail}`, {
      start: startOffset,
      tail,
    });
  }
  return position;
}
