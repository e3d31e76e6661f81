/** Works out the offsets that a reset would commit, and how many records the group would then skip or read again. */
import { formatCount } from "../format.js";
import { mapLimited } from "../map-limited.js";
import { countRanges, formatRecords, sumCounts } from "../pages/record-counts.js";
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

/** Returns `{ unit, name, segment, position, startOffset, nextOffset }` for each unit. `to` is `{ target, sinceMs, offset }`. */
export async function planMoves(units, to, signal) {
  return (await mapLimited(units, (unit) => planMove(unit, to, signal))).filter((move) => move !== null);
}

/** Returns null for a segment that retention has removed. */
async function planMove({ unit, name, segment }, { target, sinceMs, offset }, signal) {
  try {
    const { startOffset, nextOffset } = await headOfStream(name, segment, signal);
    const move = { unit, name, segment, startOffset, nextOffset };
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

/** Returns the offsets that a group with these `units` and `committed` offsets would pass over, as `{ skipped, repeated }`. */
export function rangesOfMoves(moves, { units }, committed) {
  const unfinished = new Set(units.map(({ unit }) => unit));
  const skipped = [];
  const repeated = [];
  for (const { unit, name, segment, position, startOffset, nextOffset } of moves) {
    // Without a commit, the group has read either none of the unit or, if it no longer lists it, all.
    const stored = committed[unit]?.position ?? (unfinished.has(unit) ? startOffset : nextOffset);
    const current = Math.min(Math.max(stored, startOffset), nextOffset);
    if (position > current) skipped.push({ name, segment, from: current, to: position });
    if (position < current) repeated.push({ name, segment, from: position, to: current });
  }
  return { skipped, repeated };
}

/** Takes the result of `rangesOfMoves`. */
export async function describeEffect(ranges, signal) {
  const [skipped, repeated] = await Promise.all([countAll(ranges.skipped, signal), countAll(ranges.repeated, signal)]);
  const effects = [
    skipped.records > 0 && `skip ${formatRecords(skipped)} that it has not read`,
    repeated.records > 0 && `read ${formatRecords(repeated)} again`,
  ].filter(Boolean);
  return effects.length === 0 ? "The group will neither skip nor repeat a record." : `The group will ${effects.join(", and ")}.`;
}

async function countAll(ranges, signal) {
  const byName = [...Map.groupBy(ranges, ({ name }) => name)];
  return sumCounts(await mapLimited(byName, ([name, own]) => countRanges(name, own, signal)));
}
