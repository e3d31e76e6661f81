/** Reads single segments and trims what it has read, usually the oldest, so that sealed ones are removed. Also changes retention. */
import { drawRetention } from "../retainer.ts";
import { TopicActor } from "./topic-actor.ts";

export class SegmentTrimmer extends TopicActor {
  protected async act(): Promise<void> {
    const { prng, topics } = this;
    const { name, isTrimmed, retention } = this.pickTopic();
    if (retention !== null && prng.chance(0.2))
      await topics.requests.configure(name, { retention: prng.chance(0.2) ? { ms: null, bytes: null } : drawRetention(prng) });
    const segments = this.segmentsOf(name).filter(({ tail, trimPoint }) => trimPoint < tail);
    const segment = segments[prng.chance(0.7) ? 0 : prng.below(segments.length)];
    if (segment === undefined) return;
    const response = await topics.requests.readSegment(segment, {
      recordsMax: prng.chance(0.7) ? 0 : prng.between(1, 10),
      bytesMax: 100_000,
    });
    if (isTrimmed && response.kind === "value") await topics.requests.trimSegment(segment, response.value.next);
  }
}
