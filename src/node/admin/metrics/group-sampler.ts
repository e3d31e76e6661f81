/**
 * Samples the lag of the groups that this node coordinates: all live ones, and a bounded number of the others, whose lag shows that their
 * members have died.
 */
import { type GroupService, type GroupsByUse, groupStreamName } from "../../../services/groups/core/group-service.ts";
import { type Chosen, type CoordinatingCore, CoordinatorSampler, SAMPLED_MAX } from "./coordinator-sampler.ts";
import { type GroupHealth, StallDetector } from "./stall-detector.ts";

const SHOWN_IDLE_MAX = 3;

export interface GroupSample {
  readonly group: string;
  readonly memberCount: number;
  /** Whether it has members, or keeps committing without any. */
  readonly isLive: boolean;
  /** Null if the owner of a unit did not respond. */
  readonly lag: number | null;
  /** The records of the partitions in which a Kafka group has no commit. Absent if it has no such partition, or if `lag` is null. */
  readonly recordsWithoutCommit?: number;
}

export interface GroupSamples {
  readonly groups: readonly GroupSample[];
  /** Whether the cluster has more groups than are sampled. */
  readonly isTruncated: boolean;
  /** Those whose last sample has failed or has not arrived in time. */
  readonly unresponsiveCount: number;
}

export interface SampledCore extends CoordinatingCore {
  readonly groups: Pick<GroupService, "describe" | "byUse">;
}

export class GroupSampler extends CoordinatorSampler<SampledCore, GroupSample> {
  protected readonly prefix = groupStreamName("");
  #chosen: GroupsByUse = { live: [], idle: [] };
  #live: ReadonlySet<string> = new Set();
  readonly #stalls = new StallDetector();

  get latest(): GroupSamples {
    return { groups: this.samples, isTruncated: this.isTruncated, unresponsiveCount: this.unresponsiveCount };
  }

  /** The latest samples of the groups that still exist. */
  all(): GroupSample[] {
    return this.samples.filter(({ group }) => this.exists(group));
  }

  healthOf({ group, lag }: GroupSample): GroupHealth {
    return lag === null ? "unknown" : this.#stalls.healthOf(group);
  }

  /** Keeps the live groups among these, and only the first few idle ones, whose lag grows as fast as their streams. */
  withFewIdle<Named extends { readonly name: string }>(groups: readonly Named[]): Named[] {
    const byName = new Map(groups.map((group) => [group.name, group]));
    const idle = this.#chosen.idle.flatMap((name) => byName.get(name) ?? []).slice(0, SHOWN_IDLE_MAX);
    return [...this.#chosen.live.flatMap((name) => byName.get(name) ?? []), ...idle];
  }

  protected async choose({ groups }: SampledCore): Promise<Chosen> {
    this.#stalls.keepOnly(new Set(this.samples.map(({ group }) => group)));
    const { live, idle } = await groups.byUse();
    this.#live = new Set(live);
    this.#chosen = { live, idle: idle.slice(0, SAMPLED_MAX) };
    return { names: [...live, ...this.#chosen.idle].map(groupStreamName), isTruncated: idle.length > SAMPLED_MAX };
  }

  protected override isComplete({ lag }: GroupSample): boolean {
    return lag !== null;
  }

  protected async sample({ groups }: SampledCore, group: string): Promise<GroupSample> {
    const { members, units } = await groups.describe(group);
    const lag = units.reduce<number | null>((sum, unit) => (sum === null || unit.lag === null ? null : sum + unit.lag), 0);
    const sample = { group, memberCount: members.length, isLive: members.length > 0 || this.#live.has(group), lag };
    const positionSum = units.reduce((sum, { position }) => sum + (position ?? 0), 0);
    this.#stalls.add(group, { ...sample, positionSum, atMs: this.clock.monotonicMs() });
    const withoutCommit = units.flatMap(({ recordsWithoutCommit }) => recordsWithoutCommit ?? []);
    if (lag === null || withoutCommit.length === 0) return sample;
    return { ...sample, recordsWithoutCommit: withoutCommit.reduce((sum, count) => sum + count, 0) };
  }
}
