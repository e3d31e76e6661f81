/** Asks the queues for the erasures that must follow one, and stores them as further requests. Runs on the lease holder. */
import { unavailable } from "../../lib/errors.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import type { CopyFacts } from "../../metadata/commands/copied-sources.ts";
import type { FurtherErasure } from "../../metadata/commands/erasure-commands.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { runningTargetsOf } from "../../metadata/state/erasure-requests.ts";
import { followingOf } from "../../metadata/state/request-progress.ts";
import { furtherForDeleted } from "./deleted-streams.ts";
import { FINISHED, type Progress, type RunningErasure, stageNameOf } from "./stage.ts";

/** Counts ranges and ends, each of which takes at most 30 bytes. So a command stays below the log's limit of 1 MiB. */
const COMMAND_ITEMS_MAX = 20_000;
/** The items that are charged for the other fields of a further erasure. */
const FIXED_ITEMS = 4;

export interface Remains {
  readonly further: readonly FurtherErasure[];
  readonly copies: CopyFacts;
}

export interface FurtherDeps {
  readonly metadata: Metadata;
  /** Returns null if it must be called again. After a failure or a crash, it is asked again although it has returned a result. */
  readonly eraseRemains: (scopeId: number) => Promise<Remains | null>;
}

/** Call it in the stage `readers`, once the queues have cancelled the erased jobs. The queues plan all copies of copies at once. */
export async function followErasure({ metadata, eraseRemains }: FurtherDeps, running: RunningErasure): Promise<Progress> {
  const { scopeId, erasure } = running;
  const scope = tableExportOf(metadata.view, scopeId) ?? {};
  const targets = runningTargetsOf(scope).filter(({ requestId, isFurther }) => requestId > 0 && !isFurther);
  if (targets.length === 0 || (followingOf(scope, erasure.id)?.copies ?? null) !== null) return FINISHED;
  const remains = await eraseRemains(scopeId);
  if (remains === null) return { kind: "waiting", note: "finding what its queues have made of the records" };

  const ofDeleted = furtherForDeleted(metadata.view, scopeId, targets);
  const commands = inCommands([...remains.further, ...ofDeleted].flatMap(inParts));
  for (const further of commands) {
    const copies = further === commands.at(-1) ? remains.copies : null;
    const outcome = await metadata.proposeUnderLease({ type: "follow_erasure", ...stageNameOf(running), further, copies }).outcome;
    if (!outcome.applied) throw unavailable(`the copies that its queues have made cannot be erased now (${outcome.code})`);
  }
  return FINISHED;
}

/** Splits long lists, so that each part fits into a command. */
function inParts(further: FurtherErasure): FurtherErasure[] {
  if (itemCountOf(further) <= COMMAND_ITEMS_MAX) return [further];
  const { ranges = [], dropped = [], ...others } = further;
  const { scopeId } = further;
  const parts: FurtherErasure[] = [others];
  for (let at = 0; at < ranges.length; at += COMMAND_ITEMS_MAX) parts.push({ scopeId, ranges: ranges.slice(at, at + COMMAND_ITEMS_MAX) });
  for (let at = 0; at < dropped.length; at += COMMAND_ITEMS_MAX)
    parts.push({ scopeId, dropped: dropped.slice(at, at + COMMAND_ITEMS_MAX) });
  return parts;
}

/** Returns at least one list, which may be empty. */
function inCommands(all: readonly FurtherErasure[]): FurtherErasure[][] {
  let current: FurtherErasure[] = [];
  const commands = [current];
  let itemCount = 0;
  for (const further of all) {
    if (current.length > 0 && itemCount + itemCountOf(further) > COMMAND_ITEMS_MAX) {
      current = [];
      commands.push(current);
      itemCount = 0;
    }
    current.push(further);
    itemCount += itemCountOf(further);
  }
  return commands;
}

function itemCountOf({ copies, ranges = [], dropped = [] }: FurtherErasure): number {
  const listed = FIXED_ITEMS + ranges.length + dropped.length;
  if (copies === undefined) return listed;
  const { sources, laterTags } = copies.copiesOf;
  return sources.reduce((sum, { tags, ends }) => sum + tags.length + ends.length, listed + copies.ends.length + laterTags.length);
}
