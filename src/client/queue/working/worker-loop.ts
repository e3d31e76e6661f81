/** What the parts of a worker need from its loop. */
import type { QueueMessage } from "../core/message.ts";

export interface WorkerLoop {
  readonly isStopped: boolean;
  takeSlot(): void;
  freeSlot(): void;
  /** Makes the loop start the requests that are now needed: it sends the outcomes so far, and receives jobs for its free slots. */
  schedulePump(): void;
  /** Calls the worker's `onError`. */
  report(error: unknown, message: QueueMessage): void;
  /** Ends the worker with this error. */
  fail(error: unknown): void;
}
