/** Resolves the offset at which a read starts. */
import { PicoError } from "../../lib/errors.ts";
import type { ReadRequest } from "../stream-service.ts";

/** Throws `bad_request` above `tail`, `offset_gone` below `startOffset`. */
export function resolvePosition(position: ReadRequest["from"], startOffset: number, tail: number): number {
  if (position === "tail") return tail;
  if (position === "start") return startOffset;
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
