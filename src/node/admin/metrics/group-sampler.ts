/**
 * Samples the lag of the groups that this node coordinates. A unit's tail may be on another node, so a scrape cannot work it out.
 *
 * A group without members is sampled too, because its lag is what shows that its consumers have died.
 */

import type { Clock, Timer } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { Logger } from "../../../lib/telemetry/log.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { GroupService } from "../../../services/groups/group-service.ts";
import { groupOfStream, groupStreamName } from "../../../services/groups/group-service.ts";
import type { Router } from "../../../services/ownership/router.ts";

export const GROUP_SAMPLE_INTERVAL_MS = 15_000;
/** Bounds the values of the `group` label across the cluster. */
export const GROUPS_SAMPLED_MAX = 200;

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

export interface SampledCore {
  readonly isReady: boolean;
  readonly metadata: { readonly view: Pick<View, "listStreams"> };
  readonly router: Pick<Router, "route">;
  readonly groups: Pick<GroupService, "describe">;
}

export class GroupSampler {
  latest: GroupSamples = { groups: [], isTruncated: false };
  #timer: Timer | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly log: Logger,
    private readonly core: () => SampledCore | null,
  ) {}

  start(): void {
    this.#timer = this.clock.schedule(GROUP_SAMPLE_INTERVAL_MS, async () => {
      const core = this.core();
      if (core?.isReady) this.latest = await this.#sampleAll(core);
      if (this.#timer !== null) this.start();
    });
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = null;
  }

  async #sampleAll(core: SampledCore): Promise<GroupSamples> {
    const entries = core.metadata.view.listStreams(groupStreamName(""), null, GROUPS_SAMPLED_MAX + 1);
    const groups: GroupSample[] = [];
    for (const { name } of entries.slice(0, GROUPS_SAMPLED_MAX)) {
      if (!core.isReady) break;
      const sample = await this.#sample(core, groupOfStream(name));
      if (sample !== null) groups.push(sample);
    }
    return { groups, isTruncated: entries.length > GROUPS_SAMPLED_MAX };
  }

  /** Returns null if the group is not coordinated here, or is moving or has been deleted. */
  async #sample({ router, groups }: SampledCore, group: string): Promise<GroupSample | null> {
    try {
      if ((await router.route(groupStreamName(group), "pico")).kind !== "here") return null;
      const { members, units } = await groups.describe(group, "pico");
      const lag = units.reduce<number | null>((sum, unit) => (sum === null || unit.lag === null ? null : sum + unit.lag), 0);
      return { group, memberCount: members.length, lag };
    } catch (error) {
      if (!isPicoError(error)) this.log.warn("the lag of a group could not be sampled", { group, error });
      return null;
    }
  }
}
