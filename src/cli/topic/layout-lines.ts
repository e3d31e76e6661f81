/** Draws a topic's segments as a table, and lists its latest decisions. */
import type { TopicDecision, TopicHotKey, TopicLayout, TopicSegment } from "../../client/topic/layout.ts";
import { HASH_SPACE } from "../../domain/key-hash.ts";
import { decodeUtf8 } from "../../lib/bytes.ts";
import { formatBytes, formatCount } from "../../lib/format-count.ts";
import { keyMembersOf } from "../../wire/key-members.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { alignColumns } from "../output/table.ts";

const BAR_CELLS = 32;
const DECISIONS_SHOWN_MAX = 10;

/** Where a segment starts and ends: sequence numbers, or offsets over Durable Streams. */
export interface SegmentExtent {
  readonly start: number | string;
  readonly next: number | string;
}

type Column = readonly [heading: string, cell: (segment: TopicSegment) => string | number | null | undefined];

/** Active segments come first, in the order of their key ranges. `extents` may lack any segment; without it the columns are left out. */
export function segmentTable(layout: TopicLayout, extents: ReadonlyMap<number, SegmentExtent> | null): readonly string[] {
  const active = layout.segments.filter(({ state }) => state === "active").sort((left, right) => (left.lo ?? 0) - (right.lo ?? 0));
  const sealed = layout.segments.filter(({ state }) => state === "sealed").reverse();
  const keyColumns: readonly Column[] = [
    ["SEGMENT", ({ id }) => id],
    ["KEY RANGE", drawRange],
    ["SHARE", describeShare],
  ];
  const extentColumns: readonly Column[] = [
    ["START", ({ id }) => extents?.get(id)?.start],
    ["NEXT", ({ id }) => extents?.get(id)?.next],
  ];
  const stateColumn: Column = ["STATE", ({ state, children }) => (state === "active" ? state : `sealed -> ${children.join(",")}`)];
  const columns: readonly Column[] = [
    ...(layout.kind === "elastic" ? keyColumns : [["PARTITION", ({ id }) => id] satisfies Column]),
    ["OWNER", ({ owner }) => owner],
    ["RECORDS/S", ({ load }) => load && Math.round(load.recordsPerSec)],
    ["BYTES/S", ({ load }) => load && formatBytes(Math.round(load.bytesPerSec)).replace("bytes", "B")],
    ...(extents === null ? [] : extentColumns),
    ...(sealed.length === 0 ? [] : [stateColumn]),
  ];
  const rows = [...active, ...sealed].map((segment) => columns.map(([, cell]) => String(cell(segment) ?? "-")));
  const omitted = layout.omittedSegments === 0 ? [] : [`and ${formatCount(layout.omittedSegments, "older sealed segment")}`];
  return [...alignColumns([columns.map(([heading]) => heading), ...rows]), ...omitted];
}

/** Returns no lines if there are no hot keys. */
export function hotKeyTable(hotKeys: readonly TopicHotKey[]): readonly string[] {
  if (hotKeys.length === 0) return [];
  const rows = hotKeys.map(({ segment, share, key }) => [String(segment), `${Math.round(share * 100)}%`, describeKey(key)]);
  return alignColumns([["SEGMENT", "OF ITS LOAD", "HOT KEY"], ...rows]);
}

/** Text is quoted, so that no key looks like another, or like a missing one. */
function describeKey(key: Uint8Array | null): string {
  if (key === null) return "-";
  const text = decodeUtf8(key);
  return text === null ? `base64 ${key.toBase64()}` : toPlainLine(JSON.stringify(text));
}

/** Returns no lines if there are no decisions. */
export function decisionTable(decisions: readonly TopicDecision[]): readonly string[] {
  if (decisions.length === 0) return [];
  const rows = decisions
    .slice(0, DECISIONS_SHOWN_MAX)
    .map((decision) => [
      new Date(decision.atMs).toISOString().replace(/\.\d+/, ""),
      describeDecision(decision),
      toPlainLine(decision.reason),
    ]);
  return alignColumns([["TIME", "DECISION", "REASON"], ...rows]);
}

function describeDecision({ action, outcome, segments, children }: TopicDecision): string {
  return outcome === "done" ? `${action} ${segments.join(",")} -> ${children.join(",")}` : `did not ${action} ${segments.join(",")}`;
}

/** Marks the segment's part of the hash space, with at least one cell. */
function drawRange({ lo, hi }: TopicSegment): string {
  const first = Math.min(BAR_CELLS - 1, Math.round(((lo ?? 0) / HASH_SPACE) * BAR_CELLS));
  const end = Math.max(first + 1, Math.round(((hi ?? 0) / HASH_SPACE) * BAR_CELLS));
  return `[${".".repeat(first)}${"#".repeat(end - first)}${".".repeat(BAR_CELLS - end)}]`;
}

function describeShare({ lo, hi }: TopicSegment): string {
  const percent = (((hi ?? 0) - (lo ?? 0)) / HASH_SPACE) * 100;
  return percent < 0.05 ? "<0.1%" : `${percent.toFixed(1)}%`;
}

/** The layout for `--json`. */
export function layoutJson({ isClosed, hotKeys, ...layout }: TopicLayout): Readonly<Record<string, unknown>> {
  return { ...layout, closed: isClosed, hotKeys: hotKeys?.map(({ key, ...members }) => ({ ...members, ...keyMembersOf(key) })) };
}
