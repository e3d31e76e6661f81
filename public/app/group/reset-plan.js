/** Works out the offsets that a reset would commit, and how many records the group would then skip or read again. */
import { formatCount, formatNumberOf } from "../format.js";
import { mapLimited } from "../map-limited.js";
import { RequestError } from "../requests.js";
import { findPositionAt, headOfStream } from "../streams-api.js";
import { readLayout } from "../topic/api.js";

/** Returns `{ unit, name, segment }` for each unit of the streams and topics. A reset to the start also reads sealed segments again. */
export async function unitsOfNames(names) {
  return (await mapLimited(names, unitsOfName)).flat();
}

async function unitsOfName(name) {
  const { kind, segments, omittedSegments } = await readLayout(name);
  if (kind === "stream") return [{ unit: name, name, segment: null }];
  const listed = segments.map(({ id }) => id);
  // The layout does not say which segments it omits, but ids count up from 0.
  const ids = omittedSegments === 0 ? listed : Array.from({ length: Math.max(...listed) + 1 }, (_, id) => id);
  return ids.map((segment) => ({ unit: `${name}?${kind === "elastic" ? "segment" : "partition"}=${segment}`, name, segment }));
}

/** Returns `{ unit, position, startOffset, nextOffset, hasGaps }` for each unit. `to` is `{ target, sinceMs, offset }`. */
export async function planMoves(units, to, signal) {
  return (await mapLimited(units, (unit) => planMove(unit, to, signal))).filter((move) => move !== null);
}

/** Returns null for a segment that retention has removed. */
async function planMove({ unit, name, segment }, { target, sinceMs, offset }, signal) {
  try {
    const { startOffset, nextOffset, isCompact, isThinned } = await headOfStream(name, segment, signal);
    const move = { unit, startOffset, nextOffset, hasGaps: isCompact || isThinned };
    if (target === "time") return { ...move, position: await findPositionAt(name, segment, sinceMs) };
    if (target !== "offset") return { ...move, position: target === "start" ? startOffset : nextOffset };
    if (offset >= startOffset && offset <= nextOffset) return { ...move, position: offset };
    throw new Error(
      `Offset ${formatCount(offset)} does not exist; enter one from ${formatCount(startOffset)} to ${formatCount(nextOffset)}.`,
    );
  } catch (error) {
    if (segment !== null && error instanceof RequestError && error.status === 410) return null;
    throw error;
  }
}

/** Says what the moves do to a group that has these `units` and `committed` offsets. */
export function describeEffect(moves, { units }, committed) {
  const unfinished = new Set(units.map(({ unit }) => unit));
  let skippedCount = 0;
  let repeatedCount = 0;
  for (const { unit, position, startOffset, nextOffset } of moves) {
    // Without a commit, the group has read either none of the unit or, if it no longer lists it, all.
    const stored = committed[unit]?.position ?? (unfinished.has(unit) ? startOffset : nextOffset);
    const distance = position - Math.min(Math.max(stored, startOffset), nextOffset);
    if (distance > 0) skippedCount += distance;
    else repeatedCount -= distance;
  }
  const records = (count) => `${moves.some(({ hasGaps }) => hasGaps) ? "up to " : ""}${formatNumberOf(count, "record")}`;
  const effects = [
    skippedCount > 0 && `skip ${records(skippedCount)} that it has not read`,
    repeatedCount > 0 && `read ${records(repeatedCount)} again`,
  ].filter(Boolean);
  return effects.length === 0 ? "The group will neither skip nor repeat a record." : `The group will ${effects.join(", and ")}.`;
}
