/**
 * An idempotent producer that appends to a topic by key. It has one request in flight, and retries it through any node, sometimes
 * only after the segments have changed several times. It also repeats requests that were acknowledged long ago.
 *
 * Every second session is that of a queue's sender. It keeps its epoch, because it repeats requests after a displaced epoch is forgotten.
 * Every fourth is that of a device, which has one key at a time, so that a split passes it on to only some segments.
 */
import type { ErrorCode } from "../../../../src/lib/errors.ts";
import type { TopicIncarnation } from "../../model/topics/segment-model.ts";
import type { TopicBatch } from "../../model/topics/topic-batch.ts";
import type { TopicPlan } from "../../scenario/topic-options.ts";
import { TopicActor } from "./topic-actor.ts";

const TRIES_MAX = 10;
/** The pause between tries after the faults have ended. Together they outlast a failover. */
const LAST_RETRY_MS = 3000;
/** Probability that a retry waits for several reshapes. */
const LATE_CHANCE = 0.25;
/** Probability that a failed request is not retried until the faults have ended. */
const POSTPONE_CHANCE = 0.1;
/** The number of sessions whose last request is repeated after the faults have ended. */
const LAST_REQUESTS_MAX = 2;
const DEVICE_REQUESTS_PER_KEY = 4n;
/** The errors that a producer causes by breaking the rules, which this one does not. */
const PRODUCER_ERRORS: ReadonlySet<ErrorCode> = new Set(["fenced", "stale_sequence", "conflict", "sequence_gap", "bad_request"]);

export class KeyedProducer extends TopicActor {
  #sessionCount = 0;
  /** By producer id, oldest first. */
  readonly #lastRequests = new Map<string, { readonly batch: TopicBatch; readonly topic: TopicIncarnation }>();

  /** Sends the last requests of some sessions again, unacknowledged ones first. Without faults, an open topic must accept them. */
  async repeatLast(): Promise<void> {
    const requests = [...this.#lastRequests.values()].filter(({ topic }) => topic.status === "open").reverse();
    requests.sort((left, right) => left.batch.ackedMs.size - right.batch.ackedMs.size);
    for (const { batch, topic } of requests.slice(0, LAST_REQUESTS_MAX)) {
      const outcome = await this.#sendUntilSettled(batch);
      this.stage.world.check(
        outcome === "acknowledged" || topic.status !== "open",
        () => `batch ${batch.batchId} is rejected by ${topic.name} with ${outcome}, though all faults have ended`,
      );
    }
  }

  /** Runs one producer session: a new producer id and a series of appends. */
  protected async act(): Promise<void> {
    const { prng, stage, topics } = this;
    const plan = this.pickTopic();
    const topic = topics.model.history.current(plan.name);
    if (topic === null) return;
    const producerId = `${this.name}-${this.#sessionCount++}`;
    const isSender = this.#sessionCount % 2 === 0;
    const isDevice = this.#sessionCount % 4 === 3;
    const acknowledged: TopicBatch[] = [];
    let deviceKey: string | null | undefined;
    let [producerEpoch, seq] = [0n, 0n];
    for (let left = prng.between(1, 20); left > 0 && !stage.isOver; left--) {
      const drawn = this.drawKeys();
      if (deviceKey === undefined || seq % DEVICE_REQUESTS_PER_KEY === 0n) deviceKey = drawn[0] ?? null;
      const keys = isDevice ? drawn.fill(deviceKey) : drawn;
      const batch = this.#plan(plan, keys, { producerId, producerEpoch, seq, ...(isSender && { isSender }) });
      this.#lastRequests.set(producerId, { batch, topic });
      const outcome = await this.#sendUntilSettled(batch);
      // A new topic of the same name knows no producers, and may have fewer partitions.
      if (topic.status === "removed") return;
      stage.world.check(
        outcome === "acknowledged" || !PRODUCER_ERRORS.has(outcome),
        () => `${producerId} on ${plan.name}: ${producerEpoch}/${seq} was rejected with ${outcome}`,
      );
      if (outcome !== "acknowledged") return;
      acknowledged.push(batch);
      if (prng.chance(0.2)) await this.#repeat(prng.chance(0.7) ? batch : prng.pick(acknowledged));
      [producerEpoch, seq] = prng.chance(0.05) && !isSender ? [producerEpoch + 1n, 0n] : [producerEpoch, seq + 1n];
      await this.sleep(prng.around(topics.options.thinkMs) + this.drawRestMs());
    }
  }

  #plan(plan: TopicPlan, keys: (string | null)[], producer: TopicBatch["plan"]["producer"]): TopicBatch {
    const partitionCount = this.partitionCountOf(plan);
    return this.topics.model.plan({ name: plan.name, keys, paddingBytes: this.prng.below(100), producer, partitionCount });
  }

  /** Returns the last error if the batch is not acknowledged. */
  async #sendUntilSettled(batch: TopicBatch): Promise<ErrorCode | "acknowledged"> {
    const { prng, topics } = this;
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      const timesOutEarly = !this.stage.isOver && prng.chance(0.2);
      const response = await topics.requests.append(batch, prng.chance(0.5), timesOutEarly ? prng.between(20, 2000) : undefined);
      if (response.kind === "value") return "acknowledged";
      const code = response.kind === "rejected" ? response.error.code : null;
      if (code === "closed" || (code !== null && PRODUCER_ERRORS.has(code))) return code;
      if (!this.stage.isOver && prng.chance(POSTPONE_CHANCE)) break;
      await this.#pause(prng.chance(LATE_CHANCE));
    }
    return "unknown_outcome";
  }

  /** The model checks that the repeat adds nothing. */
  async #repeat(batch: TopicBatch): Promise<void> {
    const { prng, topics, stage } = this;
    const segmentCount = () => topics.model.history.current(batch.plan.name)?.segments.length ?? 0;
    const before = segmentCount();
    await this.#pause(prng.chance(0.5));
    const response = await topics.requests.append(batch, prng.chance(0.5));
    if (response.kind === "value" && segmentCount() > before) stage.world.trace.count("topic repeat after a reshape");
    if (response.kind === "rejected" && response.error.code === "stale_sequence") stage.world.trace.count("topic repeat is stale");
  }

  #pause(isLong: boolean): Promise<void> {
    if (this.stage.isOver) return this.sleep(LAST_RETRY_MS);
    return this.sleep(this.prng.around(isLong ? 4 * this.topics.options.reshapeEveryMs : 300));
  }
}
