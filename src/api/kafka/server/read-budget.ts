/**
 * Charges the frames of all connections to the node's budget for request bodies. Where HTTP responds with 503, a Kafka connection
 * stops reading until there is room. Half-read frames could fill the budget and wait for each other, so one connection at a time may
 * exceed it to complete its frame, unless the frames that were completed in this way and still wait add up to the largest request.
 *
 * A connection whose request waits for as long as its client likes is charged to a separate budget, so that it cannot stop writes.
 * A token gets only a fair share of either.
 */

import type { MemoryBudgets } from "../../../domain/memory/memory-budgets.ts";
import type { Clock, Timer } from "../../../lib/clock.ts";
import { FairShares, type Holder } from "../../../lib/fair-shares.ts";

/** The node's budget for request bodies, which the HTTP listeners use too. */
export interface BodyBudget {
  /** Whether the budget, or the holder's share of it, is used up. */
  isFull(holder: Holder | null): boolean;
  /** Counts bytes that have been received, even beyond the budget. A negative count releases them. */
  charge(count: number, holder: Holder | null): void;
}

/** HTTP requests release their share without notice. */
const POLL_MS = 10;

export interface Reader {
  readonly holder: Holder | null;
  /** The reader should ask `mayRead` again. */
  onRoom(): void;
}

export class ReadBudget {
  readonly #waiting = new Set<Reader>();
  #overdrawing: Reader | null = null;
  #overdrawnBytes = 0;
  #timer: Timer | null = null;
  #waitingRequestBytes = 0;
  readonly #waitingShares = new FairShares();

  constructor(
    private readonly bodies: BodyBudget,
    private readonly clock: Pick<Clock, "schedule">,
    private readonly budgets: MemoryBudgets,
  ) {}

  /** A negative count releases. */
  charge(bytes: number, holder: Holder | null): void {
    if (bytes !== 0) this.bodies.charge(bytes, holder);
  }

  /** Like `charge`, for the budget of waiting requests. */
  chargeWaiting(bytes: number, holder: Holder | null): void {
    if (bytes === 0) return;
    this.#waitingShares.add(holder, bytes);
    this.#waitingRequestBytes += bytes;
  }

  hasRoomToWait(bytes: number, holder: Holder | null): boolean {
    const freeBytes = this.budgets.kafkaWaitingBytes - this.#waitingRequestBytes;
    return bytes < freeBytes && this.#waitingShares.allows(holder, bytes, freeBytes);
  }

  /** If false, `onRoom` follows. `isStuck` means that the reader can release nothing until it has read more. */
  mayRead(reader: Reader, isStuck: boolean): boolean {
    if (!this.bodies.isFull(reader.holder)) return true;
    if (isStuck && this.#overdrawnBytes < this.budgets.kafkaProduceBytes) this.#overdrawing ??= reader;
    if (this.#overdrawing === reader) return true;
    this.#waiting.add(reader);
    this.#timer ??= this.clock.schedule(POLL_MS, () => this.#wake());
    return false;
  }

  /** Call when the reader has completed a frame or has closed. Returns the bytes that it must `repay` once the frame is released. */
  endOverdraft(reader: Reader, frameBytes = 0): number {
    if (this.#overdrawing !== reader) return 0;
    this.#overdrawing = null;
    this.#overdrawnBytes += frameBytes;
    return frameBytes;
  }

  repay(bytes: number): void {
    this.#overdrawnBytes -= bytes;
  }

  #wake(): void {
    this.#timer = null;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const reader of waiting) reader.onRoom();
  }
}
