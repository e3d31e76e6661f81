/** What a receive and a settle send and return. */
import type { QueueMessage } from "./message.ts";

/**
 * What became of received jobs, for `PicoQueue.settle`. Each list names jobs by their `receipt`, and holds up to 10,000. Only the
 * first 1,000 characters of an `error` are kept. `failedStep` names the step from which it came.
 */
export interface QueueSettlement {
  /** Jobs that are done. */
  readonly ack?: readonly string[];
  /** Jobs whose attempt failed. `delayMs` replaces the backoff. */
  readonly retry?: readonly {
    readonly receipt: string;
    readonly delayMs?: number;
    readonly error?: string;
    readonly failedStep?: string;
  }[];
  /** Jobs that become dead letters now. */
  readonly reject?: readonly { readonly receipt: string; readonly error?: string; readonly failedStep?: string }[];
  /** Jobs that were not attempted. Each is ready again at once, and the attempt does not count. */
  readonly release?: readonly string[];
  /** Like `release`, but each is ready again only after its delay, of up to 30 days. */
  readonly snooze?: readonly { readonly receipt: string; readonly delayMs: number }[];
  /** Jobs that need more time, counted from this call. */
  readonly extend?: readonly { readonly receipt: string; readonly leaseMs: number }[];
}

export interface SettleRequest extends QueueSettlement {
  /** Receipts to check without changing their leases. The response lists those that are stale. */
  readonly check?: readonly string[];
  /** Ends the waiting receives that have this `receiverId`. */
  readonly interrupt?: string;
  /** The ids of receives whose responses were lost. By default, `LeaseRequests` chooses them. */
  readonly lostRequests?: readonly string[];
}

/** A result that is its job's whole output, and travels with a receive. */
export interface CarriedResult {
  readonly receipt: string;
  readonly ref: string;
  readonly json: string;
}

export interface ReceiveRequest extends SettleRequest {
  readonly max: number | undefined;
  readonly waitMs: number;
  readonly leaseMs: number | undefined;
  readonly receiverId?: string;
  /** The most jobs that have failed before. */
  readonly retriesMax?: number;
  readonly results?: readonly CarriedResult[];
  /** By default `STEPS_VERSION`. */
  readonly stepsVersion?: number;
}

export interface Received {
  readonly messages: readonly QueueMessage[];
  readonly stale: readonly string[];
  /** The receipts of the request's `results` whose jobs have now succeeded. */
  readonly finished?: readonly string[];
  /** Only in a receive from many queues: the receipts and the ids of lost requests whose queues could not be reached. */
  readonly failed?: readonly string[];
  /** Only in a receive from many queues: the names of the queues that were skipped because they could not be reached. */
  readonly unreachable?: readonly string[];
  /** Only in a receive from many queues that has `missing`: the names of the queues that do not exist. */
  readonly missing?: readonly string[];
  /** A receive with `waitOnly` has found a job. */
  readonly hasJobs?: boolean;
  /** The outcomes were sent twice, so a stale ack may have had its effect the first time. */
  readonly isRepeat?: boolean;
}

/** A receive from many queues. */
export interface SharedReceiveRequest extends ReceiveRequest {
  readonly queues: readonly string[];
  /** Only from a fair worker: the number of jobs that it is running for each of `queues`. */
  readonly running?: readonly number[];
  /** Those of `queues` that are known to be deleted. With this list, a queue that does not exist is no error. */
  readonly missing?: readonly string[];
  /** Leases nothing. */
  readonly waitOnly?: true;
}
