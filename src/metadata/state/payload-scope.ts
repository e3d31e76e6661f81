/**
 * What the metadata knows about payloads: one entry per *scope*, which is a plain stream or a whole topic, and nothing per payload.
 *
 * A payload belongs to the *period*, an hour of database time, in which it was reserved. An owner appends a reference only with a
 * timestamp in that period's *window*, so a sweep finds all references to a period by reading its window.
 *
 * The durations below are part of the command version and of the stored layout.
 */
import type { StreamEntry } from "./entries.ts";

export const PAYLOAD_PERIOD_MS = 3_600_000;
export const TICKET_VALID_MS = 3_600_000;
/** A window opens this long before its period, because nodes only estimate the database's clock. */
const WINDOW_MARGIN_MS = 600_000;

/** Outlives its stream or topic until no payload is left, and is the evidence that allows their deletion. */
export interface PayloadScopeEntry {
  /** The id of the stream or topic. A stream keeps it when it grows into a topic. */
  readonly scopeId: number;
  /** The latest period with a reservation. */
  readonly lastPeriod: number;
  /** No reference to a lower period is appended any more. Never decreases. */
  readonly closedBelow: number;
  /** Lower periods have had their first sweep. At most `closedBelow`. */
  readonly sweptBelow: number;
}

/** Record timestamps `[startMs, endMs)`. */
export interface TimeWindow {
  readonly startMs: number;
  readonly endMs: number;
}

export function scopeIdOf({ streamId, segment }: StreamEntry): number {
  return segment?.topicId ?? streamId;
}

export function periodAt(atMs: number): number {
  return Math.floor(atMs / PAYLOAD_PERIOD_MS);
}

export function windowOf(period: number): TimeWindow {
  return { startMs: period * PAYLOAD_PERIOD_MS - WINDOW_MARGIN_MS, endMs: (period + 1) * PAYLOAD_PERIOD_MS + TICKET_VALID_MS };
}

/** Returns the lowest period whose window has not ended at `atMs`. */
export function firstOpenPeriod(atMs: number): number {
  return Math.max(0, periodAt(atMs - TICKET_VALID_MS));
}

/** Returns the lowest period whose window starts after `atMs`. */
export function firstPeriodAfter(atMs: number): number {
  return periodAt(atMs + WINDOW_MARGIN_MS) + 1;
}
