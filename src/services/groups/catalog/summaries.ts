/** Gives any node the totals of a group for a list. The group's owner adds them up, because a group may have thousands of units. */
import { PicoError } from "../../../lib/errors.ts";
import type { StreamEntry } from "../../../metadata/state/entries.ts";
import { defineOwnerCall, type OwnerCall, type OwnerCallsDeps, readOnly } from "../../cluster/owner-calls.ts";
import type { CoordinatorHost } from "../../coordination/coordinator-host.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";
import { DESCRIBE, toGuardedGroup } from "../coordinator/lookup.ts";
import { type GroupDescription, type GroupGuard, type GroupTotals, type GuardedGroup, groupStreamName } from "../core/group-service.ts";
import { type DescribeDeps, describeGroup } from "./describe.ts";

export type GroupSummariesDeps = DescribeDeps & OwnerCallsDeps;

export class GroupSummaries {
  readonly #readGuarded: OwnerCall<null, GuardedGroup>;
  /** Counts only these streams and topics, or all if null. */
  readonly #addUp: OwnerCall<readonly string[] | null, GroupTotals>;

  constructor(
    private readonly deps: GroupSummariesDeps,
    host: CoordinatorHost<Coordinator>,
  ) {
    const readGuarded = async ({ name }: StreamEntry): Promise<GuardedGroup> => {
      const coordinator = await host.get(name);
      return coordinator.respond(() => toGuardedGroup(coordinator, DESCRIBE));
    };
    const addUp = async ({ name }: StreamEntry, streams: readonly string[] | null): Promise<GroupTotals> => {
      const shown = streams === null ? null : new Set(streams);
      return totalsOf(await describeGroup(deps, await host.get(name), { withTimes: true }, (stream) => shown?.has(stream) ?? true));
    };
    this.#readGuarded = readOnly(defineOwnerCall(deps, "group streams", readGuarded, { since: 18 }));
    this.#addUp = readOnly(defineOwnerCall(deps, "group totals", addUp, { since: 18 }));
  }

  /** A token cannot travel to another node. So with a guard, this first fetches the group's streams, and decides here which of them count. */
  async read(group: string, guard: GroupGuard | null): Promise<GroupTotals> {
    const streamId = this.deps.metadata.view.streamByName(groupStreamName(group))?.streamId;
    const ask = async <Request, Result>(call: OwnerCall<Request, Result>, request: Request): Promise<Result> => {
      const done = streamId === undefined ? null : await call(streamId, request);
      if (done === null) throw new PicoError("not_found", `there is no group ${JSON.stringify(group)}`);
      return done.result;
    };
    if (guard === null) return ask(this.#addUp, null);
    const guarded = await ask(this.#readGuarded, null);
    guard.checkUse(guarded, DESCRIBE);
    const shown = guarded.streams.filter((stream) => guard.shows(stream));
    return ask(this.#addUp, shown);
  }
}

function totalsOf({ kind, state, members, units }: GroupDescription): GroupTotals {
  return {
    kind,
    state,
    memberCount: members.length,
    unitCount: units.length,
    unitsWithoutCommit: units.filter(({ recordsWithoutCommit = 0 }) => recordsWithoutCommit > 0).length,
    lag: units.reduce((sum, { lag }) => sum + (lag ?? 0), 0),
    isLagComplete: units.every(({ lag }) => lag !== null),
    lagMs: units.reduce((longest, { lagMs }) => Math.max(longest, lagMs ?? 0), 0),
    isLagMsComplete: units.every(({ lagMs }) => typeof lagMs === "number"),
  };
}
