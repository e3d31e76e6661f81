/** The sleeps and waits of one job, as its records show them, and what they mean for its entry. Pure. */
import type { JobWait } from "../../../wire/jobs.ts";
import { type Entry, isSnoozed } from "../state/entries.ts";
import type { QueueState } from "../state/state.ts";
import type { StoredStep } from "./step-format.ts";

export class Waits {
  readonly #started = new Map<string, JobWait>();
  /** The offset of each name's first end. */
  readonly #ended = new Map<string, number>();

  get size(): number {
    return this.#started.size + this.#ended.size;
  }

  /** Call it with each of the job's records, in order. A record that it has had before changes nothing. */
  add({ type, name, ms, atMs }: StoredStep, offset: number): void {
    if (type === "signal" || type === "elapsed") this.#ended.set(name, this.#ended.get(name) ?? offset);
    else if (type !== "step" && !this.#started.has(name)) this.#started.set(name, { type, name, untilMs: atMs + (ms ?? 0) });
  }

  offsetOfEnd(name: string): number | undefined {
    return this.#ended.get(name);
  }

  hasStarted(name: string): boolean {
    return this.#started.has(name);
  }

  isOpen(name: string): boolean {
    return this.#started.has(name) && !this.#ended.has(name);
  }

  /** In the order in which they started. */
  get open(): JobWait[] {
    return [...this.#started.values()].filter(({ name }) => !this.#ended.has(name));
  }
}

/** Prefers a wait for a signal to a sleep, and then the last to have started, because a wait that has lost a race stays open. */
export function shownWait(open: readonly JobWait[]): JobWait | undefined {
  return open.findLast(({ type }) => type === "wait") ?? open.at(-1);
}

/** Notes on the entry what the job waits for, so that a list of jobs need not read their steps. */
export function noteWaits({ entries }: QueueState, entry: Entry, { open }: Waits): void {
  const wait = shownWait(open);
  if (!Bun.deepEquals(wait, entry.traits?.wait)) entries.changeTraits(entry, { wait });
}

/**
 * Makes a job look at its steps again. A worker that has it may have missed the news, and be about to put it to sleep, so that snooze will
 * not wait. A job that is in its backoff, or was sent with a delay, reads its steps when it runs anyway.
 */
export function wake({ entries }: QueueState, entry: Entry, nowMs: number): void {
  if (entry.state === "leased") entries.changeTraits(entry, { isWoken: true });
  else if (isSnoozed(entry)) entries.endDelay(entry, nowMs);
}

/** After a restore, a job's steps may have a signal that came later than the queue's state. */
export function wakeAll(state: QueueState, nowMs: number): void {
  for (const entry of state.entries.all()) if (entry.traits?.wait !== undefined) wake(state, entry, nowMs);
}
