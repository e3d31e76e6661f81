/**
 * Goes through a queue's streams of steps, to find the parents that its coordinator does not follow. A new coordinator follows none, and
 * may have to read 100,000 streams. So the scan takes small slices, and pauses after each to leave the node to other work.
 *
 * A large parent for which there is no room joins a *line*, so that the scan can go on to the small ones.
 */
import { sleep } from "../../../lib/clock.ts";
import { isPicoError } from "../../../lib/errors.ts";
import type { QueueContext } from "../messages/context.ts";
import type { StepStreams } from "../steps/step-streams.ts";
import type { FollowedCalls } from "./tracked-calls.ts";

const LISTED_STREAMS = 2000;
const SLICE_PARENTS = 32;
/** A pause lasts as long as its slice took, up to this. A longer slice has mostly waited for the store. */
const PAUSE_MS_MAX = 100;
const ROOM_POLL_MS = 1000;
/** After this long without room, the large parents give way. Their children may take weeks, or depend on a parent that is left out. */
const TURN_MS = 300_000;

interface ParentScanDeps {
  readonly streams: StepStreams;
  readonly followed: FollowedCalls;
  /** Both take the name of a stream of steps. */
  readonly isWanted: (stream: string) => boolean;
  readonly follow: (stream: string) => Promise<void>;
}

export class ParentScan {
  #isDue = false;
  #isRunning = false;
  /** By stream, in order of arrival. A parent keeps its place while it is being tried, because the room may run out again. */
  readonly #line = new Map<string, "waiting" | "tried">();
  #isServingLine = false;

  constructor(
    private readonly context: QueueContext,
    private readonly deps: ParentScanDeps,
  ) {}

  get isPending(): boolean {
    return this.#isDue || this.#isRunning || this.#line.size > 0;
  }

  get hasLine(): boolean {
    return this.#line.size > 0;
  }

  joinLine(stream: string): void {
    this.#line.set(stream, "waiting");
    if (!this.#isServingLine) this.context.inBackground(this.#serveLine());
  }

  leaveLine(stream: string): void {
    this.#line.delete(stream);
  }

  /** Notes that a parent may have been left out. */
  request(): void {
    this.#isDue = true;
  }

  async runIfDue(): Promise<void> {
    if (!this.#isDue || this.#isRunning) return;
    const { clock, ended } = this.context;
    const { streams, isWanted } = this.deps;
    this.#isDue = false;
    this.#isRunning = true;
    let names = streams.list(null, LISTED_STREAMS);
    while (names.length > 0 && !ended.aborted) {
      await this.#followAll(names.filter(isWanted));
      await new Promise<void>((resolve) => clock.soon(resolve));
      names = streams.list(names.at(-1) ?? null, LISTED_STREAMS);
    }
    this.#isRunning = false;
  }

  async #followAll(pending: string[]): Promise<void> {
    const { clock, ended } = this.context;
    while (pending.length > 0 && !ended.aborted) {
      const startMs = clock.monotonicMs();
      const slice = pending.splice(0, SLICE_PARENTS);
      await Promise.all(slice.map((stream) => this.#follow(stream)));
      if (pending.length > 0) await sleep(clock, Math.min(clock.monotonicMs() - startMs, PAUSE_MS_MAX), ended);
    }
  }

  async #serveLine(): Promise<void> {
    const { clock, ended } = this.context;
    this.#isServingLine = true;
    while (this.hasLine && !ended.aborted) {
      await this.#waitForRoom();
      const slice = [...this.#line.keys().take(SLICE_PARENTS)];
      for (const stream of slice) this.#line.set(stream, "tried");
      // The first goes alone, or parents whose steps are read faster could take its room every time.
      await this.#followAll(slice.slice(0, 1));
      await this.#followAll(slice.slice(1));
      for (const stream of slice) if (this.#line.get(stream) === "tried") this.#line.delete(stream);
      await new Promise<void>((resolve) => clock.soon(resolve));
    }
    this.#isServingLine = false;
  }

  async #follow(stream: string): Promise<void> {
    try {
      if (!this.context.ended.aborted) await this.deps.follow(stream);
    } catch (error) {
      if (!isPicoError(error)) throw error;
      this.request();
    }
  }

  async #waitForRoom(): Promise<void> {
    const { clock, ended } = this.context;
    const { followed } = this.deps;
    const untilMs = clock.monotonicMs() + TURN_MS;
    const lacksRoom = (): boolean => this.hasLine && followed.isFull;
    while (lacksRoom() && clock.monotonicMs() < untilMs && !ended.aborted) await sleep(clock, ROOM_POLL_MS, ended);
    if (lacksRoom()) for (const stream of followed.dropLargeParents()) this.joinLine(stream);
  }
}
