/**
 * An idempotent producer that writes to one stream at a time. It numbers its appends, sends one or two concurrently, and
 * retries each with the same number until it gets a response. Crashes must not change the responses: the next number is
 * accepted, a repeat is a duplicate, and there is never a gap.
 */
import type { ErrorCode } from "../../../src/lib/errors.ts";
import type { AppendResult } from "../../../src/services/streams/stream-service.ts";
import type { ClientResponse } from "../clients/client.ts";
import { ClientActor, type StreamPlan } from "../clients/stage.ts";
import type { Batch } from "../model/batch.ts";

/** The final outcome of an append. `over` means that the stream is closed or gone. */
type Settled = "taken" | "over" | "given_up";

const TRIES_MAX = 12;

/** Errors after which a retry may succeed. */
const TEMPORARY: ReadonlySet<ErrorCode> = new Set([
  "unavailable",
  "durability",
  "unknown_outcome",
  "fenced_node",
  "storage_failed",
  "storage_full",
  "database_failed",
]);

export class Producer extends ClientActor {
  #sessionCount = 0;
  /** How many incarnations the stream had when each batch was first sent. */
  readonly #incarnationsAtSend = new WeakMap<Batch, number>();

  /** Runs one producer session: a new producer id and a series of appends. */
  protected async act(): Promise<void> {
    const plan = this.pickPlan();
    const producerId = `${this.name}-${this.#sessionCount++}`;
    const total = this.prng.between(1, 12);
    let producerEpoch = 0n;
    let seq = 0n;
    while (seq < total && !this.stage.isOver) {
      const isPaired = this.prng.chance(0.2);
      const stamps = isPaired ? [seq, seq + 1n] : [seq];
      const batches = stamps.map((number) => this.#plan(plan, producerId, producerEpoch, number));
      const settled = await this.#sendUntilSettled(batches);
      if (settled !== "taken") return;
      seq += BigInt(stamps.length);
      // A repeat of an acknowledged append is a duplicate, however old it is.
      if (this.prng.chance(0.1)) await this.#repeat(batches[0]);
      if (this.prng.chance(0.05)) {
        producerEpoch += 1n;
        seq = 0n;
      }
      await this.sleep(this.prng.around(this.prng.chance(0.1) ? 20_000 : 50));
    }
  }

  #plan(plan: StreamPlan, producerId: string, producerEpoch: bigint, seq: bigint): Batch {
    const closes = plan.isClosable && this.prng.chance(0.02);
    return this.stage.model.plan({
      name: plan.name,
      count: closes && this.prng.chance(0.5) ? 0 : this.prng.chance(0.6) ? 1 : this.prng.between(1, 6),
      paddingBytes: this.prng.below(200),
      closes,
      producer: { producerId, producerEpoch, seq },
      isCreate: false,
    });
  }

  /** Sends all batches concurrently, then retries each in order until it has a final outcome. */
  async #sendUntilSettled(batches: readonly Batch[]): Promise<Settled> {
    const first = await Promise.all(batches.map((batch) => this.#send(batch)));
    for (const [at, batch] of batches.entries()) {
      const settled = await this.#settle(batch, first[at] ?? { kind: "unreachable" }, batches.length > 1);
      if (settled !== "taken") return settled;
    }
    return "taken";
  }

  async #settle(batch: Batch, first: ClientResponse<AppendResult>, wasPaired: boolean): Promise<Settled> {
    let response = first;
    for (let tries = 0; tries < TRIES_MAX; tries++) {
      // Closing a closed stream consumes no sequence number, so the session cannot continue.
      if (response.kind === "value") return response.value.kind === "closed_before" ? "over" : "taken";
      if (response.kind === "rejected") {
        const { code } = response.error;
        if (code === "closed" || code === "not_found" || code === "gone") return "over";
        const isExpected = TEMPORARY.has(code);
        // The second of a pair may overtake the first, in the network or because a node died between them.
        const isOvertaken = wasPaired && (code === "sequence_gap" || code === "bad_request");
        if (!isExpected && !isOvertaken) return this.#explain(batch, code);
      }
      await this.sleep(this.prng.around(500) + 10);
      response = await this.#send(batch);
    }
    return "given_up";
  }

  /** Checks that the stream was recreated, which resets its producers. Nothing else explains this rejection. */
  #explain(batch: Batch, code: string): Settled {
    const { world, model } = this.stage;
    const { name, producer } = batch.plan;
    world.check(
      model.incarnationCount(name) > 1,
      () =>
        `producer ${producer?.producerId} on ${name}: epoch ${producer?.producerEpoch}, sequence ${producer?.seq} was rejected with ${code}`,
    );
    return "over";
  }

  #send(batch: Batch): Promise<ClientResponse<AppendResult>> {
    if (!this.#incarnationsAtSend.has(batch)) this.#incarnationsAtSend.set(batch, this.stage.model.incarnationCount(batch.plan.name));
    const timeoutMs = this.prng.chance(0.2) ? this.prng.between(20, 2000) : 30_000;
    return this.stage.requests.append(batch, { timeoutMs, isShared: this.drawIsShared() });
  }

  async #repeat(batch: Batch | undefined): Promise<void> {
    if (batch === undefined) return;
    const { model, world } = this.stage;
    const { name } = batch.plan;
    // A delayed response may come from an earlier incarnation of the stream.
    const incarnations = this.#incarnationsAtSend.get(batch);
    const response = await this.#send(batch);
    if (response.kind !== "value" || model.incarnationCount(name) !== incarnations) return;
    world.check(
      response.value.kind === "duplicate",
      () => `producer ${batch.plan.producer?.producerId} on ${name}: a repeat was written again`,
    );
    world.trace.count("producer repeat");
  }
}
