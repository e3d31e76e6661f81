/** What the files of `results/storage/` need from the queue's coordinator. `QueueContext` explains the members. */

import { MIB } from "../../../../../lib/units.ts";
import type { Metadata } from "../../../../../metadata/log/metadata.ts";
import type { QueueContext } from "../../../core/context.ts";

/**
 * Inline records are the outputs and steps that the queue keeps in its own state. Normally the next response writes them. Once the
 * unwritten ones have this size, the queue writes its state without waiting for a response.
 */
export const UNWRITTEN_BYTES_MAX = MIB;

export interface StorageContext
  extends Pick<
    QueueContext,
    "queueId" | "clock" | "state" | "cluster" | "records" | "warnings" | "ended" | "nowMs" | "store" | "write" | "inBackground"
  > {
  readonly metadata: Metadata;
}
