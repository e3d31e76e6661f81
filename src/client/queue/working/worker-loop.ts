/** What the parts of a worker need from its loop. */
import type { QueueMessage } from "../core/message.ts";

export interface WorkerLoop {
  readonly isStopped: boolean;
  takeSlot(): void;
  freeSlot(): void;
  /** Makes the loop send the outcomes so far. */
  schedulePump(): void;
  /** Calls the worker's `onError`. */
  report(error: unknown, message: QueueMessage): void;
  /** Ends the worker with this error. */
  fail(error: unknown): void;
}
