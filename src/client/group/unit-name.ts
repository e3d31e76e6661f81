/** A group's unit is a plain stream, a partition or a segment, spelled as the URL that reads it. */
import type { TopicKind } from "../topic/settings.ts";

const PART_UNIT = /^(.+)\?(?:partition|segment)=(\d+)$/s;

export interface UnitLocation {
  /** The name of the stream or topic. */
  readonly name: string;
  /** The id of the segment or partition, or null for a plain stream. */
  readonly segment: number | null;
}

/** `names` are known to be whole streams or topics. That matters because a stream's own name can end like a unit's. */
export function parseUnit(unit: string, names: readonly string[] = []): UnitLocation {
  const [, name, id] = (names.includes(unit) ? null : PART_UNIT.exec(unit)) ?? [];
  return name === undefined ? { name: unit, segment: null } : { name, segment: Number(id) };
}

export function formatUnit(name: string, kind: TopicKind, segment: number): string {
  return kind === "stream" ? name : `${name}?${kind === "elastic" ? "segment" : "partition"}=${segment}`;
}
