/** The receives that wait for messages, longest waiting first. */
import type { Clock } from "../../../lib/clock.ts";
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { ReceiveRequest } from "../queue-service.ts";
import type { EntryTable } from "../state/entries/entries.ts";
import type { Entry } from "../state/entries/entry.ts";

/** A worker that stops sends an interrupt to end its waiting receive. That may arrive before the receive, so this many are remembered. */
const INTERRUPTS_MAX = 1000;

interface Waiter {
  readonly request: ReceiveRequest;
  readonly finish: (reserved: Entry[]) => void;
}

export class Receivers {
  readonly #waiters = new Set<Waiter>();
  readonly #interrupted = new LruMap<string, true>(INTERRUPTS_MAX);
  readonly #startedAtMs: number;
  #lastReceiveAtMs: number | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly entries: EntryTable,
  ) {
    this.#startedAtMs = clock.nowMs();
  }

  /** When a worker last asked for jobs. It is not stored, because an empty receive would then cost a write. */
  get activity(): { readonly lastReceiveAtMs: number | null; readonly coordinatedSinceMs: number } {
    return { lastReceiveAtMs: this.size > 0 ? this.clock.nowMs() : this.#lastReceiveAtMs, coordinatedSinceMs: this.#startedAtMs };
  }

  noteReceive(): void {
    this.#lastReceiveAtMs = this.clock.nowMs();
  }

  get size(): number {
    return this.#waiters.size;
  }

  isInterrupted({ receiverId }: ReceiveRequest): boolean {
    return receiverId !== undefined && this.#interrupted.get(receiverId) !== undefined;
  }

  /** Resolves with reserved entries, or with none after `timeoutMs`, an abort or an interrupt. */
  wait(request: ReceiveRequest, timeoutMs: number, signal: AbortSignal): Promise<Entry[]> {
    return new Promise((resolve) => {
      const giveUp = () => waiter.finish([]);
      const timer = this.clock.schedule(timeoutMs, giveUp);
      const waiter: Waiter = {
        request,
        finish: (reserved) => {
          this.#waiters.delete(waiter);
          this.noteReceive();
          timer.cancel();
          signal.removeEventListener("abort", giveUp);
          resolve(reserved);
        },
      };
      signal.addEventListener("abort", giveUp, { once: true });
      this.#waiters.add(waiter);
    });
  }

  /** Shares the ready entries out evenly, so that one worker does not get a whole batch while the others stay idle. */
  distribute(): void {
    const { entries } = this;
    for (const { request, finish } of this.#waiters) {
      if (entries.counts.ready === 0) return;
      const share = Math.ceil(entries.availableTo(request) / this.#waiters.size);
      if (share > 0) finish(entries.reserve(request.keyRuns === true ? request : { ...request, max: Math.min(request.max, share) }));
    }
  }

  interrupt(receiverId: string): void {
    this.#interrupted.set(receiverId, true);
    for (const { request, finish } of this.#waiters) if (request.receiverId === receiverId) finish([]);
  }

  endAll(): void {
    for (const { finish } of this.#waiters) finish([]);
  }
}
