/** Copies the positions of the original's consumer groups. Records keep their offsets, so positions need no translation. */
import { isStreamError } from "../../client/core/stream-error.ts";
import { withQuery } from "../../client/core/stream-path.ts";
import { listNames } from "../../client/group/routes.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import type { RemoteStream } from "./remote-stream.ts";

const GROUPS_AT_ONCE = 8;

/** By unit. */
type Offsets = Readonly<Record<string, { readonly position: number }>>;

export interface GroupOffsets {
  readonly group: string;
  readonly offsets: Offsets;
}

/** Returns the groups that have a position in the stream. */
export async function readGroups(stream: RemoteStream): Promise<GroupOffsets[]> {
  const names = await Array.fromAsync(listNames(stream.transport, "/_groups", {}));
  const groups = await mapConcurrently(names, GROUPS_AT_ONCE, async (group) => ({ group, offsets: await offsetsOf(stream, group) }));
  return groups.filter(({ offsets }) => Object.keys(offsets).length > 0);
}

/** Never moves a group back, so a copy can be repeated after its consumers have started. */
export async function advanceGroup(target: RemoteStream, { group, offsets }: GroupOffsets): Promise<"moved" | "unchanged" | "hasMembers"> {
  const current = await offsetsOf(target, group);
  const ahead = Object.entries(offsets).filter(([unit, { position }]) => position > (current[unit]?.position ?? -1));
  if (ahead.length === 0) return "unchanged";
  try {
    await target.sendJson("PUT", offsetsPath(group), { offsets: Object.fromEntries(ahead) });
    return "moved";
  } catch (error) {
    if (isStreamError(error) && (error.status === 409 || error.wireCode === "unknown_member")) return "hasMembers";
    throw error;
  }
}

async function offsetsOf(stream: RemoteStream, group: string): Promise<Offsets> {
  return (await stream.get<{ readonly offsets: Offsets }>(withQuery(offsetsPath(group), { stream: stream.name }))).offsets;
}

function offsetsPath(group: string): string {
  return `/_groups/${encodeURIComponent(group)}/offsets`;
}
