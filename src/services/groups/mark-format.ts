/**
 * A group's mark: what the view says about it, so that lists, metrics and expiry need not load the groups that nobody uses. It is stored
 * in these options of the group's hidden stream:
 *
 * - `groupProtocol`: `http`, `classic` or `consumer`. A stream without it has no mark.
 * - `groupProtocolType`: as Kafka lists it.
 * - `groupHasMembers`: absent if it has none.
 * - `groupUsedMs`: the time from the group's creation to its last use, rounded down to a minute times a power of two, or 0.
 * - `groupOffsetStreamId`: one of the streams in which the group has an offset. Absent if there is none.
 *
 * A mark follows its group within seconds, and an older node does not update it. So it may only spare a load, and never decide a change.
 */
import type { OptionsChange } from "../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { GroupProtocol } from "./group-service.ts";

const PROTOCOLS: readonly GroupProtocol[] = ["http", "classic", "consumer"];
const USED_MS_STEP = 60_000;

export interface GroupMark {
  readonly protocol: GroupProtocol;
  readonly protocolType: string;
  readonly hasMembers: boolean;
  readonly usedMs: number;
  readonly offsetStreamId: number | null;
}

export function markOf({ settings: { options = {} } }: StreamEntry): GroupMark | null {
  const protocol = PROTOCOLS.find((known) => known === options.groupProtocol);
  if (protocol === undefined) return null;
  return {
    protocol,
    protocolType: String(options.groupProtocolType ?? ""),
    hasMembers: options.groupHasMembers === true,
    usedMs: Number(options.groupUsedMs ?? 0),
    offsetStreamId: typeof options.groupOffsetStreamId === "number" ? options.groupOffsetStreamId : null,
  };
}

export function optionsOfMark(mark: GroupMark): OptionsChange {
  return {
    groupProtocol: mark.protocol,
    groupProtocolType: mark.protocolType,
    groupHasMembers: mark.hasMembers || null,
    groupUsedMs: mark.usedMs,
    groupOffsetStreamId: mark.offsetStreamId,
  };
}

/** A group in constant use then needs a new mark only each time that its age doubles. */
export function roundUsedMs(usedMs: number): number {
  return usedMs < USED_MS_STEP ? 0 : USED_MS_STEP * 2 ** Math.floor(Math.log2(usedMs / USED_MS_STEP));
}
