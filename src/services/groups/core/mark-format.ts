/**
 * A group's mark: what the view says about it, so that lists, metrics and expiry need not load the groups that nobody uses. It is stored
 * in these options of the group's hidden stream:
 *
 * - `groupProtocol`: `http`, `classic` or `consumer`. A stream without it has no mark.
 * - `groupProtocolType`: as Kafka lists it.
 * - `groupHasMembers`: absent if it has none.
 * - `groupUsedMs`: the time from the group's creation to its last use, rounded down to a minute times a power of two, or 0.
 * - `groupOffsetStreamId`: one of the streams in which the group has an offset. Absent if there is none.
 * - `groupStreams`: the names of the group's streams and topics as a JSON array, as many as fit. Absent in the marks of older nodes.
 * - `groupOtherStreamsPrefix`: the common prefix of the names that do not fit. Absent if all do.
 *
 * A mark follows its group within seconds, and earlier releases did not update it. So it may only spare a load, and never decide a change.
 */
import type { OptionsChange, StreamOptions } from "../../../metadata/commands/stream-options.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import type { GroupProtocol, KnownStreams } from "./group-service.ts";

const PROTOCOLS: readonly GroupProtocol[] = ["http", "classic", "consumer"];
const USED_MS_STEP = 60_000;
/** Of all names together. Every node has the marks of all groups in memory. */
const NAMES_LENGTH_MAX = 2048;

export interface GroupMark {
  readonly protocol: GroupProtocol;
  readonly protocolType: string;
  readonly hasMembers: boolean;
  readonly usedMs: number;
  readonly offsetStreamId: number | null;
  /** Null if an older node has written the mark. */
  readonly streams: KnownStreams | null;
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
    streams: readStreams(options),
  };
}

function readStreams({ groupStreams, groupOtherStreamsPrefix }: StreamOptions): KnownStreams | null {
  if (typeof groupStreams !== "string") return null;
  return { names: JSON.parse(groupStreams), othersPrefix: typeof groupOtherStreamsPrefix === "string" ? groupOtherStreamsPrefix : null };
}

export function optionsOfMark(mark: GroupMark): OptionsChange {
  return {
    groupProtocol: mark.protocol,
    groupProtocolType: mark.protocolType,
    groupHasMembers: mark.hasMembers || null,
    groupUsedMs: mark.usedMs,
    groupOffsetStreamId: mark.offsetStreamId,
    groupStreams: mark.streams === null ? null : JSON.stringify(mark.streams.names),
    groupOtherStreamsPrefix: mark.streams?.othersPrefix ?? null,
  };
}

/** Returns what a mark can hold of these names. */
export function fitStreams(all: readonly string[]): KnownStreams {
  let length = 0;
  for (const [at, name] of all.entries()) {
    length += name.length;
    if (length > NAMES_LENGTH_MAX) return { names: all.slice(0, at), othersPrefix: all.slice(at).reduce(commonPrefix) };
  }
  return { names: all, othersPrefix: null };
}

/** Never ends within a surrogate pair, which could not be stored. */
function commonPrefix(left: string, right: string): string {
  let length = 0;
  for (const character of left) {
    if (!right.startsWith(character, length)) break;
    length += character.length;
  }
  return left.slice(0, length);
}

/** A group in constant use then needs a new mark only each time that its age doubles. */
export function roundUsedMs(usedMs: number): number {
  return usedMs < USED_MS_STEP ? 0 : USED_MS_STEP * 2 ** Math.floor(Math.log2(usedMs / USED_MS_STEP));
}
