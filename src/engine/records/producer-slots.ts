/**
 * Decides whether a stream that gets no additional slots has room for a new producer, and which ones it forgets to make that room.
 *
 * The choice is not stored: a replay of the WAL makes it again. So it must not depend on the node.
 */
import {
  PRODUCER_ID_BYTES_MAX,
  PRODUCER_IDLE_MS,
  PRODUCER_RETRY_MS,
  PRODUCER_SLOT_BYTES,
  PRODUCER_SLOTS_MIN,
  SERVER_PRODUCERS_RESERVED,
} from "../../domain/limits.ts";
import type { ProducerState } from "./tail-state.ts";

/** The producers with which a queue appends its schedules' ticks, its finished jobs, its dead letters and their copies. */
const SERVER_PRODUCER_ID = /^pico-(?:schedules|finished|queue|moves)-\d+$/;
/** The server and the `pico` command use few ids, and may repeat a request much later, as a second import of a file does. */
const LASTING_ID_PREFIX = "pico-";
/** A new producer looks for one to evict among the first this many, so that a large table does not slow it down. */
const CANDIDATES_MAX = 2 * PRODUCER_SLOTS_MIN;

export interface ProducerTable {
  readonly producers: ReadonlyMap<string, ProducerState>;
  readonly usedSlots: number;
}

export function isLastingId(producerId: string): boolean {
  return producerId.startsWith(LASTING_ID_PREFIX);
}

/** Counts the slots that these producers use. A long id uses several. */
export function producerSlots(producerIds: Iterable<string>): number {
  let slots = 0;
  for (const id of producerIds) slots += Math.max(1, Math.ceil(Buffer.byteLength(id) / PRODUCER_SLOT_BYTES));
  return slots;
}

/** Whether the stream may have evicted producers. An eviction can leave a few slots free, but fewer than the longest id uses. */
export function isFull(usedSlots: number): boolean {
  return usedSlots > PRODUCER_SLOTS_MIN - PRODUCER_ID_BYTES_MAX / PRODUCER_SLOT_BYTES;
}

/** Whether a producer that appends must move to the end of the table. Otherwise busy producers could hide all idle ones from an eviction. */
export function needsOrderOfUse(producers: ProducerTable["producers"]): boolean {
  return producers.size > CANDIDATES_MAX;
}

/** Returns the producers to evict for this one, or null if there is no room. It evicts no more than needed, so a wrong clock costs few. */
export function evictionsFor({ producers, usedSlots }: ProducerTable, producerId: string, nowMs: number): Iterable<string> | null {
  if (producers.has(producerId)) return [];
  const slots = producerSlots([producerId]);
  const evicted = new Set<string>();
  // The stream may have additional slots. Then free only the slots that this producer needs.
  let missingSlots = Math.min(slots, usedSlots + slots - PRODUCER_SLOTS_MIN);
  while (missingSlots > 0) {
    const victim = chooseVictim(producers, evicted, nowMs);
    if (victim === null) return fitsReserve(producers, producerId, usedSlots + slots) ? [] : null;
    evicted.add(victim);
    missingSlots -= producerSlots([victim]);
  }
  return evicted;
}

/** The reserve lies on top of the slots that clients have, however many those are. */
function fitsReserve(producers: ProducerTable["producers"], producerId: string, totalSlots: number): boolean {
  if (!SERVER_PRODUCER_ID.test(producerId)) return false;
  if (totalSlots <= PRODUCER_SLOTS_MIN + SERVER_PRODUCERS_RESERVED) return true;
  return [...producers.keys()].filter((id) => SERVER_PRODUCER_ID.test(id)).length < SERVER_PRODUCERS_RESERVED;
}

/**
 * Chooses the longest idle producer if it has been idle for `PRODUCER_IDLE_MS`. Otherwise it divides each idle time by the producer's
 * number of requests, so that the ids of finished one-off writers go long before that of a quiet service.
 */
function chooseVictim(producers: ReadonlyMap<string, ProducerState>, evicted: ReadonlySet<string>, nowMs: number): string | null {
  let longestIdle: string | null = null;
  let longestIdleMs = PRODUCER_IDLE_MS - 1;
  let leastUsed: string | null = null;
  let highestMsPerRequest = 0;
  let candidateCount = 0;
  for (const [producerId, { lastUsedMs, lastSeq }] of producers) {
    candidateCount += 1;
    if (candidateCount > CANDIDATES_MAX) break;
    const idleMs = nowMs - lastUsedMs;
    if (idleMs < PRODUCER_RETRY_MS || evicted.has(producerId)) continue;
    if (idleMs > longestIdleMs) {
      longestIdle = producerId;
      longestIdleMs = idleMs;
    }
    if (idleMs <= highestMsPerRequest || isLastingId(producerId)) continue;
    const msPerRequest = idleMs / (Number(lastSeq) + 1);
    if (msPerRequest > highestMsPerRequest) {
      leastUsed = producerId;
      highestMsPerRequest = msPerRequest;
    }
  }
  return longestIdle ?? leastUsed;
}
