/** Copies the positions of the original's consumer groups. Records keep their offsets, so positions need no translation. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { withQuery } from "../../../client/core/stream/stream-path.ts";
import { listNames } from "../../../client/group/routes.ts";
import { parseUnit } from "../../../client/group/unit-name.ts";
import { mapConcurrently } from "../../../lib/async/map-concurrently.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { CopyPlan } from "../plan/copy-plan.ts";
import { RemotePartition } from "../remote/remote-partition.ts";
import type { RemoteStream } from "../remote/remote-stream.ts";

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

/** Never moves a group back, so a copy can be repeated after its consumers have started. Returns whether it has moved. */
export async function advanceGroup(plan: CopyPlan, { group, offsets }: GroupOffsets): Promise<boolean> {
  const current = await offsetsOf(plan.target, group);
  const ahead = Object.entries(offsets).filter(([unit, { position }]) => position > (current[unit]?.position ?? -1));
  const isMoved = ahead.length > 0 && (await commit(plan, group, Object.fromEntries(ahead)));
  if (isMoved) plan.report(`group ${group} continues where it was`);
  return isMoved;
}

/**
 * Moves each position that is beyond the target's tail back to it. A consumer that outlives a delete commits its old position to the new,
 * empty topic, and would skip all records up to there. Returns false if such a group has members. `layout` is the target's.
 */
export async function rewindGroups(plan: CopyPlan, layout: TopicLayout): Promise<boolean> {
  const { target, report } = plan;
  let areAllWithinTail = true;
  for (const { group, offsets } of await readGroups(target)) {
    for (const [unit, stored] of Object.entries(offsets)) {
      const segmentId = parseUnit(unit, [target.name]).segment ?? 0;
      if (!layout.segments.some(({ id, state }) => id === segmentId && state === "active")) continue;
      const partition = RemotePartition.of(target, layout, segmentId);
      const { tail } = await partition.extent();
      // A Kafka consumer may have read the records that an open transaction hides.
      if (stored.position <= tail || (await partition.hasOffsetsAfter(stored.position - 1))) continue;
      if (!(await commit(plan, group, { [unit]: { ...stored, position: tail } }))) {
        areAllWithinTail = false;
        break;
      }
      report(`group ${group} was beyond the end of ${partition.label}, and is moved back from offset ${stored.position} to ${tail}`);
    }
  }
  return areAllWithinTail;
}

/** Returns false, and notes the problem, if the group's members prevent it. */
async function commit({ target, problems }: CopyPlan, group: string, offsets: Offsets): Promise<boolean> {
  try {
    await target.sendJson("PUT", offsetsPath(group), { offsets });
    return true;
  } catch (error) {
    if (!isStreamError(error) || (error.status !== 409 && error.wireCode !== "unknown_member")) throw error;
    problems.push(`group ${group} has members, so it cannot be moved; stop them and repeat the command`);
    return false;
  }
}

async function offsetsOf(stream: RemoteStream, group: string): Promise<Offsets> {
  return (await stream.get<{ readonly offsets: Offsets }>(withQuery(offsetsPath(group), { stream: stream.name }))).offsets;
}

function offsetsPath(group: string): string {
  return `/_groups/${encodeURIComponent(group)}/offsets`;
}
