/** The bytes that a connection has received, from their arrival until their request has finished. Decides when the socket reads. */
import type { Holder } from "../../../lib/fair-shares.ts";
import { KIB, MIB } from "../../../lib/units.ts";
import { FrameSplitter } from "../wire/frame-splitter.ts";
import type { ReadBudget, Reader } from "./read-budget.ts";
import type { ClientSocket } from "./socket.ts";

/** How much is read beyond the request that waits for its turn. Reading on is also how a disconnect is noticed. */
const READ_AHEAD_BYTES_MAX = MIB;
/** What a chunk costs in memory, however short it is. */
const CHUNK_BYTES_MIN = 256;
/** What a request in progress costs in memory, however short its frame is. */
const REQUEST_BYTES_MIN = KIB;
/** A connection that holds less reads even if the budget is full, so that heartbeats and fetches go on while writes are stalled. */
const UNRESTRICTED_BYTES_MAX = 16 * KIB;

export class Inbox implements Reader {
  /** Whose share of the budgets it uses. */
  holder: Holder | null = null;
  readonly #splitter = new FrameSplitter(0);
  /** The frames that were taken and not released. */
  #takenBytes = 0;
  /** The size of the oldest of them, if it was read beyond the budget. */
  #overdrawnBytes = 0;
  #chargedBytes = 0;
  #chargedWaitingBytes = 0;
  #isWaiting = false;
  /** Received since the splitter last ran out of bytes. */
  #aheadBytes = 0;
  #isPaused = false;
  #isOpen = true;
  #isDiscarded = false;

  constructor(
    private readonly socket: Pick<ClientSocket, "pause" | "resume">,
    private readonly budget: ReadBudget,
  ) {}

  /** True if all that was received has been split, and it ends inside a frame. */
  get isMidFrame(): boolean {
    return this.#aheadBytes === 0 && this.#splitter.bufferedBytes > 0;
  }

  get isEmpty(): boolean {
    return this.#splitter.bufferedBytes === 0;
  }

  push(chunk: Uint8Array): void {
    this.#splitter.push(chunk);
    this.#aheadBytes += Math.max(chunk.length, CHUNK_BYTES_MIN);
  }

  /** Returns the next complete frame, which the caller must release. Throws `KafkaError` if it is too large. */
  take(frameBytesMax: number): Uint8Array | null {
    this.#splitter.frameBytesMax = frameBytesMax;
    const frame = this.#splitter.next();
    if (frame === null) {
      this.#aheadBytes = 0;
      return null;
    }
    this.#takenBytes += costOf(frame.length);
    this.#overdrawnBytes += this.budget.endOverdraft(this, frame.length);
    return frame;
  }

  release(frameBytes: number): void {
    this.#takenBytes -= costOf(frameBytes);
    this.budget.repay(this.#overdrawnBytes);
    this.#overdrawnBytes = 0;
  }

  /** Until `endWait`, charges all that is held to the budget of waiting requests. Returns false if that has no room. */
  beginWait(): boolean {
    const heldBytes = this.#heldBytes;
    this.#isWaiting = heldBytes < UNRESTRICTED_BYTES_MAX || this.budget.hasRoomToWait(heldBytes - this.#chargedWaitingBytes, this.holder);
    return this.#isWaiting;
  }

  endWait(): void {
    this.#isWaiting = false;
  }

  get #heldBytes(): number {
    return this.#takenBytes + (this.#isDiscarded ? 0 : this.#splitter.bufferedBytes);
  }

  /** Call after any of the other methods. Updates the charge, and pauses or resumes the socket. */
  settle(): void {
    const heldBytes = this.#heldBytes;
    const waitingBytes = this.#isWaiting ? heldBytes : 0;
    this.#setCharge(heldBytes - waitingBytes, waitingBytes);
    if (!this.#isOpen) return;
    const mayRead = this.#aheadBytes < READ_AHEAD_BYTES_MAX && (heldBytes < UNRESTRICTED_BYTES_MAX || this.#hasRoom());
    if (mayRead !== this.#isPaused) return;
    this.#isPaused = !mayRead;
    if (mayRead) this.socket.resume();
    else this.socket.pause();
  }

  /** Call once the client has authenticated. */
  chargeTo(holder: Holder): void {
    this.#setCharge(0, 0);
    this.holder = holder;
  }

  #setCharge(bytes: number, waitingBytes: number): void {
    this.budget.charge(bytes - this.#chargedBytes, this.holder);
    this.budget.chargeWaiting(waitingBytes - this.#chargedWaitingBytes, this.holder);
    this.#chargedBytes = bytes;
    this.#chargedWaitingBytes = waitingBytes;
  }

  #hasRoom(): boolean {
    return this.#isWaiting ? this.budget.hasRoomToWait(0, this.holder) : this.budget.mayRead(this, this.#takenBytes === 0);
  }

  onRoom(): void {
    this.settle();
  }

  /** Nothing more will arrive. */
  close(): void {
    this.#isOpen = false;
    this.budget.endOverdraft(this);
  }

  /** Nothing more will be taken. */
  discard(): void {
    this.#isDiscarded = true;
    this.budget.endOverdraft(this);
  }
}

function costOf(frameBytes: number): number {
  return frameBytes === 0 ? 0 : Math.max(frameBytes, REQUEST_BYTES_MIN);
}
