/**
 * Appends to the hidden stream in which a queue keeps its finished jobs (`kept-jobs.ts`), and keeps its retention up to date.
 *
 * Keeping is on by default, so it must never stop a queue. If the stream cannot take a batch, the batch is dropped before the endings that
 * wait for it can fill the queue's memory or the disk.
 */
import { isDiskFull } from "../../../../io/disk/disk-space.ts";
import { isPicoError, type PicoError, unavailable } from "../../../../lib/errors.ts";
import { awaitOutcome } from "../../../../metadata/log/await-outcome.ts";
import type { Metadata } from "../../../../metadata/log/metadata.ts";
import type { StreamEntry } from "../../../../metadata/state/entries.ts";
import { preventsDelete } from "../../../../metadata/state/erasure.ts";
import { KEPT_BYTES_MAX } from "../../../../wire/queue-settings.ts";
import type { Producer } from "../../../cluster/cluster-streams.ts";
import type { QueueContext } from "../../core/context.ts";
import { keptIndexName, keptStreamName } from "../../definitions/kept-stream-names.ts";
import type { KeptBatch } from "./kept-batch.ts";
import { KeptIndex } from "./kept-index.ts";

/** Appends are retried for this long, which outlasts a failover. */
const RETRY_MS_MAX = 60_000;
/** They are not retried once the endings that wait take this share of the queue's entries. */
const ENTRIES_SHARE_MAX = 1 / 4;

export class KeptWriter {
  readonly index: KeptIndex;
  /** The monotonic time of the first failure since the last successful append, or null. */
  failingSinceMs: number | null = null;
  #isFollowingSetting = false;

  constructor(
    private readonly context: QueueContext,
    private readonly metadata: Metadata,
  ) {
    this.index = new KeptIndex(context, (name) => this.#ensureStream(name));
  }

  /** Resolves once the batch is stored or dropped, and throws if it must be repeated. */
  async append(batch: KeptBatch, producer: Producer): Promise<void> {
    if (batch.records.length === 0 || !this.context.state.keepsFinishedJobs) return;
    try {
      await this.#append(batch, producer);
      this.failingSinceMs = null;
    } catch (error) {
      // After a restore, the stream may have a later batch, and so has this one too.
      if (isPicoError(error, "fenced")) return;
      if (!isPicoError(error) || this.#mayRetry(error)) throw error;
      this.context.warnings.logOnce("keptJobsDropped");
    }
  }

  async #append({ records, page, sizeBytes }: KeptBatch, { id, epoch }: Producer): Promise<void> {
    const { cluster, view, queueId } = this.context;
    const name = keptStreamName(queueId);
    await this.#ensureStream(name);
    const stream = view.streamByName(name);
    if (stream === null) throw unavailable(`${name} has just been deleted`);
    const tailOfStream = (): Promise<number> => this.context.records.tailOf(stream.streamId);
    const tail = await tailOfStream();
    await this.index.prepare(stream, tail);
    await cluster.append(name, records, { id, epoch });
    // A repeat of a stored batch adds no records, and the index has them already.
    if ((await tailOfStream()) === tail + records.length) await this.index.add(stream, tail, page, sizeBytes);
  }

  #mayRetry(error: PicoError): boolean {
    const { clock, state } = this.context;
    this.failingSinceMs ??= clock.monotonicMs();
    const hasRoom = state.finished.size < state.entriesMax * ENTRIES_SHARE_MAX;
    return hasRoom && !isDiskFull(error) && clock.monotonicMs() - this.failingSinceMs < RETRY_MS_MAX;
  }

  async #ensureStream(name: string): Promise<void> {
    const { cluster, state } = this.context;
    if (!state.keepsFinishedJobs) throw unavailable("keepFinishedMs has just been set to 0");
    await cluster.ensure(name, undefined, null, { retention: { ms: state.config.settings.keepFinishedMs, bytes: KEPT_BYTES_MAX } });
  }

  /** Whether `followSetting` has begun and not succeeded. */
  get isFollowingSetting(): boolean {
    return this.#isFollowingSetting;
  }

  /** Gives the streams the retention of the setting `keepFinishedMs`, or deletes them if that is 0. */
  async followSetting(): Promise<void> {
    const { state, store } = this.context;
    const { keepFinishedMs } = state.config.settings;
    this.#isFollowingSetting = this.#outdatedStreams().length > 0;
    if (!this.#isFollowingSetting) return;
    // Nothing is removed before the setting that calls for it is durable.
    await store();
    for (const stream of this.#outdatedStreams()) {
      if (state.config.settings.keepFinishedMs === keepFinishedMs) await this.#applyTo(stream, keepFinishedMs);
    }
    this.#isFollowingSetting = this.#outdatedStreams().length > 0;
  }

  async #applyTo(stream: StreamEntry, keepFinishedMs: number): Promise<void> {
    const { clock, cluster } = this.context;
    if (keepFinishedMs === 0) {
      // An erasure must end first.
      if (!preventsDelete(stream)) await cluster.deleteById(stream.streamId);
      return;
    }
    const retention = { ms: keepFinishedMs };
    const proposal = this.metadata.propose({ type: "set_options", scopeId: stream.streamId, options: {}, retention });
    const outcome = await awaitOutcome(clock, proposal, stream.name);
    if (!outcome.applied) throw unavailable(`the retention of ${stream.name} cannot be changed now (${outcome.code})`);
  }

  #outdatedStreams(): StreamEntry[] {
    const { view, state, queueId } = this.context;
    const streams = [keptStreamName(queueId), keptIndexName(queueId)].flatMap((name) => view.streamByName(name) ?? []);
    return streams.filter(({ settings }) => settings.retention?.ms !== state.config.settings.keepFinishedMs);
  }
}
