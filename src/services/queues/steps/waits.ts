/** The sleeps and waits of one job, as its records show them, and what they mean for its entry. Pure. */
import type { JobWait } from "../../../wire/jobs.ts";
import { type Entry, isSnoozed } from "../state/entries.ts";
import type { QueueState } from "../state/state.ts";
import type { StoredStep } from "./step-format.ts";

export class Waits {
  readonly #started = new Map<string, JobWait>();
  readonly #ended = new Set<string>();

  /** Call it with each of the job's records, in order. */
  add({ type, name, ms, atMs }: StoredStep): void {
    if (type === "signal" || type === "elapsed") this.#ended.add(name);
    else if (type !== "step" && !this.#started.has(name)) this.#started.set(name, { type, name, untilMs: atMs + (ms ?? 0) });
  }

  /** Ends a wait whose record has just been appended. */
  end(name: string): void {
    this.#ended.add(name);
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

/**
 * Notes on the entry what the job waits for, so that a list of jobs need not read their steps. Of several, a wait for a signal is shown
 * rather than a sleep, and otherwise the last to have started, because a wait that has lost a race stays open.
 */
export function noteWaits({ entries }: QueueState, entry: Entry, { open }: Waits): void {
  const wait = open.findLast(({ type }) => type === "wait") ?? open.at(-1);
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
