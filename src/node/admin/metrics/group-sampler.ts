/** Samples the lag of the groups that this node coordinates. One without members is sampled too: its lag shows that they have died. */
import { type GroupService, groupStreamName } from "../../../services/groups/group-service.ts";
import { type CoordinatingCore, CoordinatorSampler } from "./coordinator-sampler.ts";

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
  readonly groups: Pick<GroupService, "describe">;
}

export class GroupSampler extends CoordinatorSampler<SampledCore, GroupSample> {
  protected readonly prefix = groupStreamName("");

  get latest(): GroupSamples {
    return { groups: this.samples, isTruncated: this.isTruncated };
  }

  protected async sample({ groups }: SampledCore, group: string): Promise<GroupSample> {
    const { members, units } = await groups.describe(group);
    const lag = units.reduce<number | null>((sum, unit) => (sum === null || unit.lag === null ? null : sum + unit.lag), 0);
    return { group, memberCount: members.length, lag };
  }
}
