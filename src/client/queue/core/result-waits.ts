/**
 * Lets the calls of `result` that begin together share requests. That is only a shortcut: after any failure, a call waits alone, and gets
 * its own error there.
 */

import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { Transport } from "../../http/transport.ts";
import { JobBatches } from "./job-batches.ts";

/** A batch ends with its first job. So a call waits alone after this many, or a slow job would be named again whenever another ends. */
const BATCHES_MAX = 4;
const QUEUES_MAX = 1000;

/** What a batch says about a job that need not be asked for alone. */
export interface BatchedWait {
  /** The JSON text of the job's end, or null if it has not ended. */
  readonly endJson: string | null;
}

type SendBatch = (json: string, signal: AbortSignal) => Promise<(BatchedWait | null)[]>;

/** A program may make a new handle of its queue for each job, so the waits belong to the client. */
const waitsByClient = new WeakMap<Transport, LruMap<string, ResultWaits>>();

export class ResultWaits {
  private constructor(private readonly batches: JobBatches<BatchedWait | null>) {}

  static of(transport: Transport, queue: string, sendBatch: SendBatch): ResultWaits {
    const byQueue = waitsByClient.get(transport) ?? new LruMap<string, ResultWaits>(QUEUES_MAX);
    waitsByClient.set(transport, byQueue);
    // The batches in flight may wait for a second, so a new call must not wait for them.
    const waits = byQueue.get(queue) ?? new ResultWaits(new JobBatches<BatchedWait | null>(transport.seams.clock, sendBatch, 0));
    byQueue.set(queue, waits);
    return waits;
  }

  /** Returns the JSON text of the job's end, or null if the caller must wait alone. A call without company gets null without a request. */
  async waitForEnd(ref: string, signal: AbortSignal | undefined): Promise<string | null> {
    const request = { ref, json: "{}", sendAlone: () => Promise.resolve(null), ...(signal !== undefined && { signal }) };
    for (let count = 0; count < BATCHES_MAX; count++) {
      // If the signal has aborted, the single request reports that too.
      const response = await this.batches.exchange(request).catch(() => null);
      if (response === null) return null;
      if (response.endJson !== null) return response.endJson;
    }
    return null;
  }
}
