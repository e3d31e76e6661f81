/** A group's total lag, and its history. A lag of null is unknown: the unit's owner did not report its tail. */
import { formatCount, formatDuration } from "../format.js";

const SAMPLES_MAX = 2000;
/** A longer pause between samples, as in a hidden tab, is drawn as a gap. */
const PAUSE_MS_MAX = 15_000;

/** `total` is null if any unit's lag is unknown. `known` is the sum of the others. */
export function sumLag(units) {
  const known = units.reduce((sum, { lag }) => sum + (lag ?? 0), 0);
  return { known, total: units.some(({ lag }) => lag === null) ? null : known };
}

export function formatTotalLag(units) {
  const { known, total } = sumLag(units);
  if (total !== null) return formatCount(total);
  return known === 0 ? "unknown" : `at least ${formatCount(known)}`;
}

/** The age of the oldest unread record among the units that report one. */
export function longestLagMs(units) {
  return units.reduce((longest, { lagMs }) => Math.max(longest, lagMs ?? 0), 0);
}

/** A coordinator of an older version reports no times. */
export function formatTimeLag(units) {
  const longest = longestLagMs(units);
  const isKnown = units.every(({ lag, lagMs }) => lag === 0 || typeof lagMs === "number");
  if (longest === 0) return isKnown ? "none" : "unknown";
  return `${isKnown ? "" : "at least "}${formatDuration(longest)}`;
}

/** Returns the history with one more `{ atMs, lag }`. A full history loses every other sample, but keeps its gaps. */
export function withSample(samples, sample) {
  const last = samples.at(-1);
  if (last !== undefined && sample.atMs <= last.atMs) return samples;
  const gap = last !== undefined && sample.atMs - last.atMs > PAUSE_MS_MAX ? [{ atMs: last.atMs + 1, lag: null }] : [];
  return [...(samples.length < SAMPLES_MAX ? samples : halve(samples)), ...gap, sample];
}

function halve(samples) {
  return samples.flatMap((sample, at) => {
    if (at % 2 === 1) return [];
    return samples[at + 1]?.lag === null ? samples[at + 1] : sample;
  });
}
