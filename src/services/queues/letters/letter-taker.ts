/**
 * Takes letters out of a queue's dead letters: one or all of them, to run again or to be dropped.
 *
 * A redrive normally appends nothing to the source, which other readers may share. The queue delivers the jobs from their letters instead.
 * But if a dead-letter queue holds the letters and allows it, they are *moved*: copied to the source and then withdrawn from that queue, so
 * an interruption loses none.
 */

import { BATCH_PAYLOADS_MAX } from "../../../domain/limits.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { PicoError, unavailable } from "../../../lib/errors.ts";
import { type EndingJob, jobOfMessage } from "../endings/ending-job.ts";
import { endJobs } from "../endings/endings.ts";
import { fromDeadLetter, messageIdOf, toRedriven, wantsOutput } from "../message-format.ts";
import type { Floors, OtherQueues, QueueContext } from "../messages/context.ts";
import type { Intake } from "../messages/intake.ts";
import { LATE_MS } from "../state/message-ids.ts";
import type { LetterAppender } from "./appender.ts";
import type { DeadLetterQueue } from "./dead-letter-queue.ts";
import type { LetterReader, Letters, Tails } from "./letter-reader.ts";
import type { SenderMark } from "./sender-mark.ts";

/** What each action makes of a letter that leaves the queue. One that is redriven without a move does not leave it. */
const CAUSES = { redrive: "moved", purge: "discarded", cancel: "cancelled" } as const;

type Action = keyof typeof CAUSES;

interface TakerDeps {
  readonly queues: OtherQueues;
  readonly intake: Intake;
  readonly appender: LetterAppender;
  readonly reader: LetterReader;
  readonly mark: SenderMark;
}

export class LetterTaker {
  /** Resolves when the redrive or purge of all letters has ended, if one is in progress. */
  #takingAll: Promise<unknown> | null = null;
  /** The changes of single letters that are in progress. */
  readonly #takingOne = new Set<Promise<unknown>>();

  constructor(
    private readonly context: QueueContext,
    private readonly deps: TakerDeps,
  ) {}

  get isBusy(): boolean {
    return this.#takingAll !== null || this.#takingOne.size > 0;
  }

  get #name(): string {
    return this.context.state.config.settings.deadLetters;
  }

  /** Redrives or purges the letters, and returns their number. */
  async takeAll(action: "redrive" | "purge"): Promise<number> {
    const { intake } = this.deps;
    await intake.lookAhead();
    while (this.isBusy) await Promise.allSettled([this.#takingAll, ...this.#takingOne]);
    const taking = this.#takeAll(action).finally(() => {
      this.#takingAll = null;
    });
    this.#takingAll = taking;
    const count = await taking;
    // The queue knows the ids and the followers of redriven jobs only once it has taken them.
    if (action === "redrive") await intake.lookAhead();
    return count;
  }

  /** Returns false if the queue does not list the letter. */
  takeOne(action: "redrive" | "cancel", streamId: number, letter: StoredRecord): Promise<boolean> {
    if (this.#takingAll !== null) throw unavailable("the queue's dead letters are being redriven or purged");
    const taking = this.#takeOne(action, streamId, letter).finally(() => this.#takingOne.delete(taking));
    this.#takingOne.add(taking);
    return taking;
  }

  /**
   * Returns the lowest offset that this queue needs in each stream, for a queue that is about to trim or delete it. That queue has settled
   * its own messages, which begin at the offsets in `starts`. The letters before them were never its messages.
   */
  async floors(starts: Floors): Promise<Floors> {
    const { ledger, store } = this.context;
    const firstLetters = await Promise.all(starts.map(([streamId, start]) => this.deps.reader.firstBelow(streamId, start)));
    const floors = starts.flatMap(([streamId], at): Floors => {
      // A redrive in progress may have found letters waiting that the other queue has settled since.
      const needed = this.isBusy ? [0] : [firstLetters[at] ?? null, ledger.redrivenFloor(streamId)].filter((offset) => offset !== null);
      return needed.length === 0 ? [] : [[streamId, Math.min(...needed)]];
    });
    await store();
    return floors;
  }

  async #takeOne(action: Action, streamId: number, letter: StoredRecord): Promise<boolean> {
    const { state, ledger } = this.context;
    const { reader, mark } = this.deps;
    const { offset } = letter;
    const holder = await reader.findDeadLetterQueue();
    if (action === "redrive") await mark.ensure();
    if ((await reader.statusOf({ streamId, offset })) !== "listed" || !ledger.has(streamId, offset)) return false;
    const isMoved = holder?.allowsMoves === true;
    if (isMoved) await this.#withdraw(action, holder, streamId, [letter]);
    else state.marks.requireRoom(streamId);
    if (this.#enter(action, isMoved, { streamId, from: offset, next: offset, listed: [letter], leased: [], finished: [] }) > 0) {
      ledger.noteTaken(1);
    }
    return true;
  }

  async #takeAll(action: "redrive" | "purge"): Promise<number> {
    const { cluster, ledger, store } = this.context;
    const { appender, reader, mark } = this.deps;
    const unstored = await appender.flush();
    const reason = appender.failure ?? `an append to ${this.#name} is taking too long`;
    const holder = await reader.findDeadLetterQueue();
    if (action === "redrive") await mark.ensure();
    const name = this.#name;
    const counted = ledger.count;
    const tails = await cluster.requireTails(name);
    const { taken, left } = await (holder?.allowsMoves === true
      ? this.#moveAll(action, holder, tails)
      : this.#passAll(action, holder, tails));
    if (name === this.#name) ledger.noteTaken(counted - left);
    if (unstored === 0) return taken;
    await store();
    throw unavailable(`the ${action} took ${taken} dead letters, and must be repeated for ${unstored} that are not stored yet: ${reason}`);
  }

  /** Takes the letters page by page, as it takes a single one. Those that workers of the dead-letter queue have are left. */
  async #moveAll(action: Action, holder: DeadLetterQueue, tails: Tails): Promise<{ taken: number; left: number }> {
    let taken = 0;
    let left = 0;
    for await (const page of this.deps.reader.pages(holder, tails)) {
      if (action === "purge") await this.deps.intake.duplicates.dropOfLetters(page.listed.map((letter) => this.#jobOf(letter)));
      await this.#withdraw(action, holder, page.streamId, page.listed);
      taken += this.#enter(action, true, page);
      left += page.leased.length;
    }
    // The repair after a restore takes a lower count in a record with marks for the change of a single letter.
    await this.context.store();
    return { taken, left };
  }

  /** Takes the letters by moving the cursor over them, which costs the same for any number. */
  async #passAll(action: "redrive" | "purge", holder: DeadLetterQueue | null, tails: Tails): Promise<{ taken: number; left: number }> {
    const { state, ledger, nowMs } = this.context;
    const taken = holder === null ? await this.deps.reader.count() : await this.#skipFinished(holder, tails);
    if (action === "redrive") {
      for (const [streamId, tail] of tails) ledger.redriveBelow(streamId, tail, nowMs());
      this.deps.intake.noteMove();
      return { taken, left: 0 };
    }
    const jobs = await this.#jobsWithIdsOrOutput(tails);
    await this.deps.intake.duplicates.dropOfLetters(jobs);
    if (tails.entries().some(([streamId, tail]) => !ledger.canPurgeBelow(streamId, tail))) {
      throw new PicoError("conflict", "the queue is still taking the dead letters of a redrive; purge the newer ones after that");
    }
    for (const [streamId, tail] of tails) ledger.purgeBelow(streamId, tail);
    endJobs(state, jobs, CAUSES.purge, nowMs());
    return { taken, left: 0 };
  }

  /** Keeps the cursor from taking the letters that the dead-letter queue has settled. Returns the number of the others. */
  async #skipFinished(holder: DeadLetterQueue, tails: Tails): Promise<number> {
    const { ledger, store } = this.context;
    let count = 0;
    for await (const { streamId, from, next, listed, finished } of this.deps.reader.pages(holder, tails)) {
      ledger.remove(streamId, finished, { from, to: listed[0]?.offset ?? next });
      count += listed.length;
      await store();
    }
    return count;
  }

  /** Reads only the letters whose end can matter: those that are young enough to still have their id, or to have an output stream. */
  async #jobsWithIdsOrOutput(tails: Tails): Promise<EndingJob[]> {
    const { state, nowMs } = this.context;
    let sinceMs = state.ids.size === 0 ? Number.POSITIVE_INFINITY : nowMs() - state.config.settings.deduplicationMs - LATE_MS;
    for (const { timestampMs } of state.lookups.followedJobs()) sinceMs = Math.min(sinceMs, timestampMs);
    const jobs: EndingJob[] = [];
    if (sinceMs === Number.POSITIVE_INFINITY) return jobs;
    for await (const { listed } of this.deps.reader.pages(null, tails, sinceMs)) {
      const matters = (letter: StoredRecord) => wantsOutput(letter) || messageIdOf(fromDeadLetter(letter).record) !== null;
      for (const letter of listed.filter(matters)) jobs.push(this.#jobOf(letter));
    }
    return jobs;
  }

  /** Takes the letters from the dead-letter queue. A redrive first copies them to the source. */
  async #withdraw(action: Action, holder: DeadLetterQueue, streamId: number, letters: readonly StoredRecord[]): Promise<void> {
    const { state, cluster, store } = this.context;
    // This ends the work of a coordinator that has been replaced, or whose queue has been deleted.
    await store();
    const step = letters.some(({ isReference }) => isReference) ? BATCH_PAYLOADS_MAX : letters.length;
    for (let at = 0; at < letters.length; at += step) {
      const batch = letters.slice(at, at + step);
      const copies = action === "redrive" ? batch.map((letter) => toRedriven(streamId, letter)) : [];
      if (copies.length > 0) await cluster.appendCopies(state.config.settings.source, this.#name, copies, null);
      await this.deps.queues.discard(holder.id, [streamId, batch.map(({ offset }) => offset)]);
    }
  }

  /** Enters in the queue's state that the page's letters have left, and returns the number of the listed ones. It awaits nothing. */
  #enter(action: Action, isMoved: boolean, { streamId, from, next, listed, leased, finished }: Letters): number {
    const { state, ledger, nowMs } = this.context;
    // Another request may have taken a letter meanwhile.
    const letters = listed.filter(({ offset }) => !ledger.hasTaken(streamId, offset));
    ledger.remove(streamId, [...finished, ...letters.map(({ offset }) => offset)], { from, to: leased[0] ?? next });
    if (action === "redrive" && !isMoved) {
      for (const letter of letters) this.deps.intake.takeNow(streamId, letter);
    } else {
      const jobs = letters.map((letter) => this.#jobOf(letter));
      endJobs(state, jobs, CAUSES[action], nowMs());
    }
    return letters.length;
  }

  #jobOf(letter: StoredRecord): EndingJob {
    const message = fromDeadLetter(letter);
    return jobOfMessage(this.context.queue, message, null, message.attempts);
  }
}
