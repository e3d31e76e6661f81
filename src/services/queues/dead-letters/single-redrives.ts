/**
 * Makes jobs of chosen dead letters, which keep their references. A job runs from its letter, unless that is in the stream of a dead-letter
 * queue, whose retention would remove it while the job waits. Such a letter is first copied to the queue's private jobs.
 *
 * A letter that is being erased is not copied, because the copy would outlast the erasure.
 */
import { BATCH_PAYLOADS_MAX } from "../../../domain/limits.ts";
import type { StoredRecord } from "../../../engine/records/record.ts";
import { supports } from "../../../metadata/commands/features.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import type { QueueContext } from "../core/context.ts";
import type { Intake } from "../core/intake/intake.ts";
import { endIfIdIsTaken } from "../core/intake/new-jobs.ts";
import { isErasedLetter, isErasedRecord } from "../definitions/erased-letters.ts";
import { privateStreamName } from "../definitions/private-jobs.ts";
import type { DeadLetterQueue } from "./dead-letter-queue.ts";
import type { PrivateJobs, PrivateRecord } from "./private-jobs.ts";

interface SingleRedrivesDeps {
  readonly metadata: Metadata;
  readonly intake: Intake;
  readonly privateJobs: PrivateJobs;
}

interface SingleRedrive {
  readonly deadLetterQueue: DeadLetterQueue | null;
  readonly streamId: number;
  /** At most one page. */
  readonly letters: readonly StoredRecord[];
  /** Is asked just before each letter is taken. False leaves it a dead letter. */
  mayTake(letter: StoredRecord): boolean;
  /** What it changes is stored in the same record as the job. */
  onTaken(letter: StoredRecord): void;
}

export class SingleRedrives {
  constructor(
    private readonly context: QueueContext,
    private readonly deps: SingleRedrivesDeps,
  ) {}

  copiesLetters(deadLetterQueue: DeadLetterQueue | null): boolean {
    return deadLetterQueue !== null && supports(this.context.view, "sharedSources");
  }

  /** The caller must store the change, and then withdraw the letters from the dead-letter queue. */
  async run(redrive: SingleRedrive): Promise<void> {
    const { deadLetterQueue, streamId, letters } = redrive;
    // An append may refer to only so many payloads.
    const lettersPerAppend = letters.some(({ isReference }) => isReference) ? BATCH_PAYLOADS_MAX : letters.length;
    for (let at = 0; at < letters.length; at += lettersPerAppend) {
      const batch = letters.slice(at, at + lettersPerAppend);
      const toCopy = this.copiesLetters(deadLetterQueue) ? batch.filter((letter) => !this.#isErased(streamId, letter)) : [];
      if (toCopy.length === 0) {
        this.#take(redrive, batch, new Map());
        continue;
      }
      await this.deps.privateJobs.addCopies(toCopy, async (copies) => {
        // An erasure that began before the append does not reach the copies, so the view must show every such erasure.
        await refreshView(this.deps.metadata);
        this.#take(redrive, batch, copies);
      });
    }
  }

  #take({ streamId, mayTake, onTaken }: SingleRedrive, letters: readonly StoredRecord[], copies: ReadonlyMap<number, PrivateRecord>): void {
    const { ledger, nowMs } = this.context;
    for (const letter of letters) {
      const { offset } = letter;
      // A trim or another request may have removed it meanwhile.
      if (!ledger.has(streamId, offset) || !mayTake(letter)) continue;
      ledger.remove(streamId, [offset]);
      const copy = copies.get(offset);
      const usesCopy = copy !== undefined && ledger.has(copy.streamId, copy.offset) && !this.#isErased(streamId, letter);
      if (usesCopy) this.deps.privateJobs.startCopy(copy, { streamId, offset });
      else this.deps.intake.ingestNow(streamId, letter);
      const started = usesCopy ? copy : { streamId, record: letter };
      endIfIdIsTaken(this.context, started.streamId, started.record, nowMs());
      onTaken(letter);
    }
  }

  #isErased(streamId: number, letter: StoredRecord): boolean {
    const { view } = this.context;
    return isErasedLetter(view, letter) || isErasedRecord(view, streamId, letter);
  }
}

/** Returns the offsets of the stream's dead letters from whose copies jobs are running. */
export function lettersCopiedFrom({ state, view, queueId }: QueueContext, streamId: number): number[] {
  const stream = view.streamByName(privateStreamName(queueId));
  const entries = stream === null ? [] : [...state.entries.of(stream.streamId)];
  return entries.flatMap(({ traits }) => (traits?.copiedFrom?.streamId === streamId ? [traits.copiedFrom.offset] : []));
}
