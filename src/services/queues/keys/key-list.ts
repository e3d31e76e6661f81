/**
 * Lists the keys with the most waiting jobs. A dashboard polls this, so it looks at each key once and at no waiting job
 * (`state/keys/waiting-counts.ts`). The state has only the hash of a key, so its text comes from the record of one of its jobs.
 */
import { LruMap } from "../../../lib/collections/lru-map.ts";
import type { KeyBacklog, QueueKeys } from "../../../wire/queue-keys.ts";
import { QUEUE_LISTED_KEYS_MAX } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../core/context.ts";
import type { Core } from "../core/delivery/wiring.ts";
import { isStored } from "../core/records.ts";
import { keyOf, type Position } from "../state/entries/entry.ts";
import { isRedriving } from "../state/format/cursors.ts";
import { Highest } from "./highest.ts";
import { textOfKey, textWithHash } from "./key-text.ts";
import { listPauses, requireKeys } from "./pauses.ts";

export class KeyLister {
  /** By hash, the texts of the keys that were listed lately, so that a poll reads no record again. Null until the first list. */
  #texts: LruMap<number, string> | null = null;

  constructor(private readonly core: Core) {}

  async list(limit: number): Promise<QueueKeys> {
    const { context, intake, fairReading } = this.core;
    const { state } = context;
    requireKeys(context);
    const tails = await context.cluster.requireTails(state.config.settings.source);
    await Promise.all([intake.lookAhead("show"), fairReading.catchUp()]);
    const nowMs = context.nowMs();
    const isComplete = intake.hasIngested(tails) && !state.cursors.values().some(isRedriving) && state.blocks.nextDueAtMs > nowMs;
    const paused = listPauses(state, nowMs, limit);
    const largest = findLargestBacklogs(context, limit);
    const texts = await this.#textsOf([...largest.keys()]);
    const backlogs = Array.from(largest, ([hash, counts]) => ({ key: texts.get(hash) ?? textWithHash("", hash), ...counts }));
    return { backlogs, paused: paused.keys, pausedCount: paused.count, isComplete };
  }

  /** The result lacks a key whose record cannot be read. */
  async #textsOf(hashes: readonly number[]): Promise<ReadonlyMap<number, string>> {
    const { state, records } = this.core.context;
    this.#texts ??= new LruMap(2 * QUEUE_LISTED_KEYS_MAX);
    const texts = new Map<number, string>();
    const samples: (Position & { readonly hash: number })[] = [];
    for (const hash of hashes) {
      const text = this.#texts.get(hash) ?? state.entries.keyWindows.pauses.get(hash)?.text;
      const sample = text === undefined ? state.entries.findWaiting(hash) : undefined;
      if (text !== undefined) texts.set(hash, text);
      if (sample !== undefined) samples.push({ streamId: sample.streamId, offset: sample.offset, hash });
    }
    // In the order of their offsets, records that are close together share a read.
    samples.sort((left, right) => left.offset - right.offset);
    for (const [{ hash }, record] of await records.loadForEntries(samples)) {
      if (isStored(record) && record.key !== null) texts.set(hash, textOfKey(record.key));
    }
    for (const [hash, text] of texts) this.#texts.set(hash, text);
    return texts;
  }
}

/** Returns the counts by the hash of the key, largest first. */
function findLargestBacklogs({ state, nowMs }: QueueContext, limit: number): Map<number, Omit<KeyBacklog, "key">> {
  const { entries, deferred } = state;
  const highest = new Highest(limit);
  const entryCounts = entries.waitingCounts();
  entryCounts.forEach((count, key) => {
    highest.offer(key, count + deferred.countOfKey(key));
  });
  for (const key of deferred.keys()) if (!entryCounts.has(key)) highest.offer(key, deferred.countOfKey(key));
  const largest = new Map<number, { waiting: number; running: number; pausedUntilMs: number | null }>();
  for (const { key, score } of highest.list()) {
    const untilMs = entries.keyWindows.pauses.get(key)?.untilMs ?? 0;
    largest.set(key, { waiting: score, running: 0, pausedUntilMs: untilMs > nowMs() ? untilMs : null });
  }
  for (const entry of entries.leased()) {
    const counts = largest.get(keyOf(entry));
    if (counts !== undefined) counts.running += 1;
  }
  return largest;
}
