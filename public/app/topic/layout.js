/** Derives what the topic's page shows from the document at `/_sys/topics/{name}`. */
import { formatBytes, formatCompact, formatPercent, NO_VALUE } from "../format.js";

const HASH_SPACE = 2 ** 32;
/** The number of `--node-N` colours in the stylesheet. */
const COLOR_COUNT = 8;
/** Independent changes this close together share a step of the timeline. */
const STEP_SPAN_MS = 1500;

export const nounOf = ({ kind }) => (kind === "elastic" ? "segment" : "partition");

/** Returns the active segments in key order, or the partitions by number. */
export function activeOf({ segments }) {
  return segments.filter(({ state }) => state === "active").sort((left, right) => (left.lo ?? left.id) - (right.lo ?? right.id));
}

/** Returns the sum of the known loads, or null if none is known. */
export function totalLoad(segments) {
  const loads = segments.flatMap(({ load }) => load ?? []);
  const sum = (member) => loads.reduce((total, load) => total + load[member], 0);
  return loads.length === 0 ? null : { recordsPerSec: sum("recordsPerSec"), bytesPerSec: sum("bytesPerSec") };
}

/** Maps each owner's id to a colour, by ascending id. A node has the same colour in every topic, unless two would share one. */
export function colorsOf({ segments }) {
  const owners = [...new Set(segments.flatMap(({ owner }) => owner ?? []))].sort((left, right) => left - right);
  const colors = new Map();
  const taken = new Set();
  for (const owner of owners) {
    let color = Math.abs(owner - 1) % COLOR_COUNT;
    while (taken.has(color) && taken.size < COLOR_COUNT) color = (color + 1) % COLOR_COUNT;
    taken.add(color);
    colors.set(owner, color);
  }
  return colors;
}

/**
 * Arranges an elastic topic's history in at most `stepsMax` steps, each of which begins with a change. A time scale would hide a
 * burst of splits in a topic that is days old. Returns `{ times, boxes, omittedCount }`: when each step began, a
 * `{ segment, from, to }` for each segment that was active in steps `[from, to)`, and the number of earlier steps left out.
 */
export function timelineOf({ segments }, stepsMax) {
  const times = [];
  const firstSteps = new Map();
  for (const { id, parents, createdAtMs } of segments) {
    const last = times.length - 1;
    const isNewStep = last < 0 || createdAtMs - times[last] > STEP_SPAN_MS || parents.some((parent) => firstSteps.get(parent) === last);
    if (isNewStep) times.push(createdAtMs);
    firstSteps.set(id, times.length - 1);
  }
  const omittedCount = Math.max(0, times.length - stepsMax);
  const boxes = segments.map((segment) => ({
    segment,
    from: Math.max(0, firstSteps.get(segment.id) - omittedCount),
    to: (firstSteps.get(segment.children[0]) ?? times.length) - omittedCount,
  }));
  return { times: times.slice(omittedCount), boxes: boxes.filter(({ to }) => to > 0), omittedCount };
}

/**
 * Returns a function from a key hash to a fraction of the chart's height. Each active segment gets `floor`, and the rest is shared in
 * proportion to the ranges. Otherwise the narrow segment around a hot key would be invisible.
 */
export function keyScaleOf(active, floor) {
  return (hash) => {
    const segmentsBelow = active.reduce((sum, { lo, hi }) => sum + Math.min(1, Math.max(0, (hash - lo) / (hi - lo))), 0);
    return segmentsBelow * floor + (1 - active.length * floor) * (hash / HASH_SPACE);
  };
}

/** Folds each run of equal skips into its newest one, and adds `count` to every decision. A hot key is skipped again and again. */
export function foldDecisions(decisions) {
  const folded = [];
  // The figures in a reason change between attempts.
  const keyOf = ({ action, segments, reason }) => `${action} ${segments} ${reason.replace(/[\d.,]+/g, "")}`;
  for (const decision of decisions) {
    const last = folded.at(-1);
    if (last?.outcome === "skipped" && decision.outcome === "skipped" && keyOf(last) === keyOf(decision)) last.count += 1;
    else folded.push({ ...decision, count: 1 });
  }
  return folded;
}

export function formatRange({ lo, hi }) {
  const hex = (hash) => hash.toString(16).padStart(8, "0");
  return `${hex(lo)}–${hex(hi - 1)}`;
}

export const formatShare = ({ lo, hi }) => formatPercent((hi - lo) / HASH_SPACE);

export const formatOwner = (owner) => (owner === null ? "unowned" : `node ${owner}`);

export function formatLoad(load) {
  return load === null ? NO_VALUE : `${formatCompact(load.recordsPerSec)} records/s, ${formatBytes(load.bytesPerSec)}/s`;
}
