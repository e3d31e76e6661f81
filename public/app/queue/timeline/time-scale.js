/** The scale of a job's timeline. It shortens long periods, which would otherwise shrink every step to a tick. Pure. */

/** A shorter pause is always drawn to scale. */
const WAIT_MS_MIN = 1000;
/** Waits are shortened once they take this many times as long as everything else. */
const WAIT_RATIO_MAX = 2;
/** A span dwarfs the shorter ones once it takes this many times as long as all of them together. */
const DWARFING_RATIO = 10;
/** Each of many overlapping waits spans the breaks of the others, so drawing them all would take quadratic time. */
const BAR_BREAKS_MAX = 3;
const AXIS_BREAKS_MAX = 20;

/**
 * Takes the result of `layOut`. Returns `{ shareOf(ms), breaks, breaksOf(span) }`. `shareOf` places the start or the end of a span between
 * 0 and 1, and `breaks` has the middles of shortened waits on that scale. `breaksOf` has those within a span, as shares of its own length.
 *
 * A wait is a period in which no step runs, or only one that dwarfs the others: a step's span includes any delay, backlog or backoff
 * before it. The shortened waits are equally wide, and all waits together take half of the width.
 */
export function makeScale(layout) {
  const periods = periodsOf(layout);
  const waitMsMax = longestDrawnWaitMs(periods);
  const drawnTimes = new Map([[layout.fromMs, 0]]);
  const middles = [];
  /** For each time, the number of breaks before it. */
  const breakCounts = new Map([[layout.fromMs, 0]]);
  let drawnMs = 0;
  for (const { toMs, ms, isWait } of periods) {
    const isShortened = isWait && ms > waitMsMax;
    if (isShortened) middles.push(drawnMs + waitMsMax / 2);
    drawnMs += isShortened ? waitMsMax : ms;
    drawnTimes.set(toMs, drawnMs);
    breakCounts.set(toMs, middles.length);
  }
  const totalMs = Math.max(1, drawnMs);
  const breaksOf = (span) => {
    const startMs = drawnTimes.get(span.fromMs);
    const endMs = drawnTimes.get(span.toMs);
    const within = middles.slice(breakCounts.get(span.fromMs), breakCounts.get(span.toMs));
    return pickEvenly(within, BAR_BREAKS_MAX).map((ms) => (ms - startMs) / (endMs - startMs));
  };
  const breaks = pickEvenly(middles, AXIS_BREAKS_MAX).map((ms) => ms / totalMs);
  return { shareOf: (ms) => drawnTimes.get(ms) / totalMs, breaks, breaksOf };
}

function pickEvenly(items, countMax) {
  if (items.length <= countMax) return items;
  return Array.from({ length: countMax }, (_, at) => items[Math.floor(((at + 0.5) * items.length) / countMax)]);
}

/** Returns the spans that dwarf the others. They must be the exception, or one quick step would have all the usual ones shortened. */
function findDwarfing(spans) {
  const lengthOf = ({ fromMs, toMs }) => toMs - fromMs;
  const sorted = spans.filter((span) => lengthOf(span) > 0).sort((left, right) => lengthOf(left) - lengthOf(right));
  let shorterMs = 0;
  for (const [shorterCount, span] of sorted.entries()) {
    if (lengthOf(span) >= Math.max(WAIT_MS_MIN, DWARFING_RATIO * shorterMs)) {
      const longer = sorted.slice(shorterCount);
      // Parallel steps have waited for the same reason, so they count as one.
      if (new Set(longer.map(({ fromMs }) => fromMs)).size <= shorterCount) return new Set(longer);
    }
    shorterMs += lengthOf(span);
  }
  return new Set();
}

/** Splits the timeline at the start and the end of each span. */
function periodsOf({ fromMs, toMs, spans }) {
  /** For each of those times, the number of steps that start then, less the number that end. */
  const changes = new Map();
  const note = (ms, change) => changes.set(ms, (changes.get(ms) ?? 0) + change);
  note(fromMs, 0);
  note(toMs, 0);
  const longSteps = findDwarfing(spans.filter(({ kind }) => kind === "gap"));
  for (const span of spans) {
    const isUsualStep = span.kind === "gap" && !longSteps.has(span);
    note(span.fromMs, isUsualStep ? 1 : 0);
    note(span.toMs, isUsualStep ? -1 : 0);
  }
  const times = [...changes.keys()].sort((left, right) => left - right);
  let runningCount = 0;
  const periods = times.slice(1).map((endMs, at) => {
    runningCount += changes.get(times[at]);
    const ms = endMs - times[at];
    return { fromMs: times[at], toMs: endMs, ms, isWait: runningCount === 0 && ms >= WAIT_MS_MIN };
  });
  if (periods.some(({ isWait }) => !isWait)) return periods;
  // With nothing but waits, the usual ones take the place of the steps.
  const longWaits = findDwarfing(periods);
  return periods.map((period) => ({ ...period, isWait: longWaits.has(period) }));
}

/** Returns infinity if the whole timeline can be drawn to scale. */
function longestDrawnWaitMs(periods) {
  const sumOf = (some) => some.reduce((sum, { ms }) => sum + ms, 0);
  const waits = periods.filter(({ isWait }) => isWait).sort((left, right) => left.ms - right.ms);
  const restMs = sumOf(periods) - sumOf(waits);
  if (restMs === 0 || sumOf(waits) <= WAIT_RATIO_MAX * restMs) return Number.POSITIVE_INFINITY;
  // The waits that fit their share stay to scale, and leave what they do not need to the longer ones.
  let freeMs = restMs;
  for (const [at, { ms }] of waits.entries()) {
    const shareMs = freeMs / (waits.length - at);
    if (ms > shareMs) return shareMs;
    freeMs -= ms;
  }
  return Number.POSITIVE_INFINITY;
}
