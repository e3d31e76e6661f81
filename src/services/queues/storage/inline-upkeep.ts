/** Keeps a queue's inline records few and young, by packing and spilling them in the background. */
import { unavailable } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { type InlineStream, isMarker } from "../state/job-streams/inline-streams.ts";
import type { InlineBudget } from "./inline-budget.ts";
import type { Packer } from "./packer.ts";
import type { Spiller } from "./spiller.ts";
import type { StorageContext } from "./storage-context.ts";

/** Each snapshot of the queue repeats the inline records, so those of a job that sleeps or is dead are cheaper in a stream. */
const INLINE_MS_MAX = 600_000;
/** A busy queue packs once this much has been closed, without waiting for its next upkeep. */
const PACK_AFTER_BYTES = MIB;

export class InlineUpkeep {
  #isRunning = false;
  /** After a failure, only the next upkeep tries again. */
  #hasFailed = false;
  /** The size of the outputs that have been closed since packing last began. */
  #closedBytes = 0;

  constructor(
    private readonly context: StorageContext,
    private readonly budget: InlineBudget,
    private readonly packer: Packer,
    private readonly spiller: Spiller,
  ) {
    context.ended.addEventListener("abort", () => budget.setSize(this, 0));
  }

  hasRoom(addedBytes: number): boolean {
    this.#reportSize();
    return this.budget.hasRoom(this, addedBytes);
  }

  noteClosed(sizeBytes: number): void {
    this.#closedBytes += sizeBytes;
  }

  /** Call it after each change of the state. */
  react(): void {
    this.#reportSize();
    if (this.#hasFailed || this.context.state.inlineStreams.size === 0) return;
    if (this.#closedBytes >= PACK_AFTER_BYTES || this.budget.excessOf(this) > 0) this.start();
  }

  start(): void {
    if (!this.#isRunning) this.context.inBackground(this.#run());
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    this.#hasFailed = true;
    try {
      // The caller may be in the middle of a change, which must not be stored yet.
      await Promise.resolve();
      // If the stream of packs is on a node that is down, spills must still free the memory.
      await this.#pack().finally(() => this.#spillDue());
      this.#hasFailed = false;
    } finally {
      this.#isRunning = false;
      this.#reportSize();
    }
  }

  async #pack(): Promise<void> {
    await this.packer.holdForFinishedJobs();
    let hasMore = true;
    while (hasMore) {
      this.#closedBytes = 0;
      hasMore = (await this.packer.pack()) || this.#closedBytes >= PACK_AFTER_BYTES;
    }
  }

  async #spillDue(): Promise<void> {
    const { state, metadata, cluster, nowMs } = this.context;
    this.#reportSize();
    const oldBeforeMs = nowMs() - INLINE_MS_MAX;
    const isDue = ({ name, wantsStream, beganAtMs }: InlineStream): boolean =>
      wantsStream || beganAtMs < oldBeforeMs || cluster.exists(name);
    let excessBytes = this.budget.excessOf(this);
    const names: string[] = [];
    for (const inline of state.inlineStreams.all()) {
      if (isMarker(inline) || (excessBytes <= 0 && !isDue(inline))) continue;
      names.push(inline.name);
      excessBytes -= inline.sizeBytes;
    }
    if (names.length === 0) return;
    // A spill holds up the appends of its job, which would otherwise need no database. So none begins unless that responds.
    await metadata.catchUp();
    if (metadata.isProposalOverdue) throw unavailable("the database confirms no writes");
    await this.spiller.spillEach(names);
  }

  #reportSize(): void {
    if (!this.context.ended.aborted) this.budget.setSize(this, this.context.state.inlineStreams.sizeBytes);
  }
}
