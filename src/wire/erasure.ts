/** What the server reports about an erasure, and the limits of a request for one. */

import { MIB } from "../lib/units.ts";

export const ERASED_KEYS_MAX = 10_000;
/** Enough for that many keys of 300 bytes in base64. An email address has at most 254. */
export const ERASE_BODY_BYTES_MAX = 4 * MIB;

/** In their order. Each names what the erasure is working on, or waiting for. */
export const ERASURE_STAGES = ["records", "readers", "table", "payloads", "store", "done"] as const;
export type ErasureStage = (typeof ERASURE_STAGES)[number];

/** In their order. From `unreadable` on, no request returns an erased record. With `gone`, the stores no longer have its bytes. */
export const ERASURE_MILESTONES = ["started", "unreadable", "gone"] as const;
export type ErasureMilestone = (typeof ERASURE_MILESTONES)[number];

/** How far the latest erasure of a stream or topic has come. */
export interface ErasureStatus {
  /** A later erasure with the same `historyTag` has a higher id, and starts only after this one is gone. */
  readonly id: number;
  /** Identifies one request among those that overlap. It is absent if the status describes all of them, and from release 0.11.0. */
  readonly requestId?: number;
  /** Changes when the name is deleted and created again, and with a restore or an accepted loss. Ids under two tags are unrelated. */
  readonly historyTag: string;
  readonly startedAtMs: number;
  /** The last milestone that has been reached. */
  readonly milestone: ErasureMilestone;
  readonly stage: ErasureStage;
  /** The number of different keys. */
  readonly keyCount: number;
  /** The stored records that have been erased so far. */
  readonly recordCount: number;
  /** What the stage is waiting for, or why it is failing. Empty if there is nothing to report. */
  readonly note: string;
  /** The note describes a failure. The stage is tried again until it succeeds. */
  readonly isFailing: boolean;
  /** The copies that queues have made and that are erased too, such as "2 dead letters". It is complete from `unreadable` on. */
  readonly reached: readonly string[];
  /** The places where the records may still be afterwards, each with its remedy. */
  readonly unreached: readonly string[];
}
