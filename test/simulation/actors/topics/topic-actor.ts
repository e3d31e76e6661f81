/** The base class of the clients of topics. */
import { ClientActor, type Stage } from "../../clients/stage.ts";
import type { TopicRequests } from "../../clients/topic-requests.ts";
import type { SegmentModel } from "../../model/topics/segment-model.ts";
import type { TopicModel } from "../../model/topics/topic-model.ts";
import type { TopicOptions, TopicPlan } from "../../scenario/topic-options.ts";

/** What the clients of topics share, in addition to the stage. */
export interface TopicStage {
  readonly stage: Stage;
  readonly options: TopicOptions;
  readonly model: TopicModel;
  readonly requests: TopicRequests;
}

const KEYLESS_CHANCE = 0.1;

export abstract class TopicActor extends ClientActor {
  constructor(
    protected readonly topics: TopicStage,
    name: string,
    thinkMs: number,
  ) {
    super(topics.stage, name, thinkMs);
  }

  protected pickTopic(): TopicPlan {
    return this.prng.pick(this.topics.options.plans);
  }

  /** The segments that the name has now, oldest first. */
  protected segmentsOf(name: string): SegmentModel[] {
    return this.topics.model.history.current(name)?.segments.filter(({ isRemoved }) => !isRemoved) ?? [];
  }

  /** Returns null for an elastic topic. */
  protected partitionCountOf({ name, shape }: TopicPlan): number | null {
    return "partitions" in shape ? this.segmentsOf(name).length || shape.partitions : null;
  }

  /** Draws the keys of one batch. */
  protected drawKeys(): (string | null)[] {
    const { prng } = this;
    const isKeyless = prng.chance(KEYLESS_CHANCE);
    const drawKey = () => (isKeyless || prng.chance(KEYLESS_CHANCE) ? null : `key-${prng.below(this.topics.options.keyCount)}`);
    return Array.from({ length: prng.chance(0.2) ? 1 : prng.between(2, 10) }, drawKey);
  }
}
