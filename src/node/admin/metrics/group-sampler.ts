/**
 * Samples the lag of the groups that this node coordinates: all live ones, and a bounded number of the others, whose lag shows that their
 * members have died.
 */
import { type GroupService, groupStreamName } from "../../../services/groups/group-service.ts";
import { type Chosen, type CoordinatingCore, CoordinatorSampler, SAMPLED_MAX } from "./coordinator-sampler.ts";

export interface GroupSample {
  readonly group: string;
  readonly memberCount: number;
  /** Null if the owner of a unit did not respond. */
  readonly lag: number | null;
}

export interface GroupSamples {
  readonly groups: readonly GroupSample[];
  /** Whether the cluster has more groups than are sampled. */
  readonly isTruncated: boolean;
}

export interface SampledCore extends CoordinatingCore {
  readonly groups: Pick<GroupService, "describe" | "byUse">;
}

export class GroupSampler extends CoordinatorSampler<SampledCore, GroupSample> {
  protected readonly prefix = groupStreamName("");

  get latest(): GroupSamples {
    return { groups: this.samples, isTruncated: this.isTruncated };
  }

  protected async choose({ groups }: SampledCore): Promise<Chosen> {
    const { live, idle } = await groups.byUse();
    return { names: [...live, ...idle.slice(0, SAMPLED_MAX)].map(groupStreamName), isTruncated: idle.length > SAMPLED_MAX };
  }

  protected async sample({ groups }: SampledCore, group: string): Promise<GroupSample> {
    const { members, units } = await groups.describe(group);
    const lag = units.reduce<number | null>((sum, unit) => (sum === null || unit.lag === null ? null : sum + unit.lag), 0);
    return { group, memberCount: members.length, lag };
  }
}
