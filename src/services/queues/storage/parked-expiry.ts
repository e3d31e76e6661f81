/**
 * Lets the parked outputs of ended jobs expire, by moving them into the packs of results.
 *
 * Most get there by themselves, because a job's end adds an event to its output. But the queue does not learn which jobs have ended if
 * dead letters are trimmed, or when the parent of a redriven child ends. So it checks all parked outputs from time to time.
 */
import { outputTtlSecondsOf } from "../output-streams.ts";
import { sizeOfTexts } from "../state/job-streams/inline-streams.ts";
import type { InlineRoom } from "./inline-room.ts";
import type { InlineUpkeep } from "./inline-upkeep.ts";
import { nameOfKey } from "./job-stream-names.ts";
import type { ExpiryCheck } from "./job-stream-types.ts";
import { RENEWAL_SHARE } from "./pack-format.ts";
import type { ParkedStreams } from "./parked-streams.ts";
import type { StorageContext } from "./storage-context.ts";

/** A check reads the dead letters. So it is rarer if many jobs are parked: with a million, it runs twice a day. */
const INTERVAL_MS_PER_JOB = 40;
/** The queue cannot make room for others during a check. So that ends after this many moves, and the next upkeep begins again. */
const MOVED_OUTPUTS_MAX = 20_000;

export class ParkedExpiry {
  #isRunning = false;

  constructor(
    private readonly context: StorageContext,
    private readonly parked: ParkedStreams,
    private readonly room: InlineRoom,
    private readonly upkeep: InlineUpkeep,
  ) {}

  get isRunning(): boolean {
    return this.#isRunning;
  }

  get isDue(): boolean {
    const { state, nowMs } = this.context;
    const { parkedIndex } = state;
    if (parkedIndex.of("output").isEmpty) return false;
    const intervalMs = Math.max(RENEWAL_SHARE * 1000 * outputTtlSecondsOf(state.config.settings), INTERVAL_MS_PER_JOB * parkedIndex.size);
    // The clock may have been set back.
    return Math.abs(nowMs() - parkedIndex.progress.checkedAtMs) >= intervalMs;
  }

  keepUp(check: ExpiryCheck): void {
    if (!this.#isRunning && this.isDue) this.context.inBackground(this.#run(check));
  }

  async #run(check: ExpiryCheck): Promise<void> {
    const { state, nowMs } = this.context;
    this.#isRunning = true;
    try {
      let movedCount = 0;
      const isLetter = await check.findLetters();
      for await (const slice of this.parked.slicesOfOutputs()) {
        const origins = slice.filter((origin) => !isLetter(origin));
        const mayExpire = await check.mayExpire(origins);
        for (const origin of origins.filter((_, at) => mayExpire[at])) {
          const isMoved = await this.#moveToPacks(nameOfKey(this.context, { kind: "output", origin }));
          if (!isMoved || ++movedCount >= MOVED_OUTPUTS_MAX) return;
        }
      }
      state.parkedIndex.setProgress({ checkedAtMs: Math.floor(nowMs()) });
    } finally {
      this.#isRunning = false;
    }
  }

  /** Closes the output, so that the upkeep packs it. Returns false if there is no room for that now. */
  #moveToPacks(name: string): Promise<boolean> {
    return this.parked.with(name, (copy) => {
      if (copy === null) return true;
      const sizeBytes = sizeOfTexts(copy.texts);
      if (!this.room.has(sizeBytes)) return false;
      this.parked.makeInline({ ...copy, isClosed: true });
      this.upkeep.noteClosed(sizeBytes);
      this.upkeep.react();
      return true;
    });
  }
}
