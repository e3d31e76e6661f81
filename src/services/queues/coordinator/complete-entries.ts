/**
 * Adds keys or priorities to a queue's existing entries, by reading their records again. An entry is what the queue keeps in memory about
 * one job. It has the hash of the job's key (`slotKey`) and its priority only while a setting needs them, such as `keyConcurrencyMax` or
 * `fair`. So this runs before such a setting is turned on.
 */
import { PicoError } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import { priorityInHeaders } from "../../../wire/jobs.ts";
import type { QueueSettings } from "../../../wire/queue-settings.ts";
import type { QueueContext } from "../core/context.ts";
import { keyHashOf } from "../state/entries/key-slots.ts";
import { needsPriorities, needsSlotKeys } from "../state/entries/needed-fields.ts";
import { withPriority } from "../state/entries/shared-traits.ts";

const PAGE_ENTRIES = 1000;

/**
 * Adds the fields that the settings `wanted` need, and that those `before` did not. The caller must have put `wanted` into
 * `state.pendingSettings`, so that the entries which are added meanwhile get those fields at once.
 */
export async function completeEntries(context: QueueContext, before: QueueSettings, wanted: QueueSettings): Promise<void> {
  const { state, records, store } = context;
  const lacksKeys = needsSlotKeys(wanted) && !needsSlotKeys(before);
  const lacksPriorities = needsPriorities(wanted) && !needsPriorities(before);
  if (!lacksKeys && !lacksPriorities) return;
  const incomplete = [...state.entries.all()].filter(({ slotKey }) => lacksPriorities || slotKey === 0);
  while (incomplete.length > 0) {
    const page = incomplete.splice(-PAGE_ENTRIES);
    const found = await records.load(page, 4 * MIB);
    for (const entry of page) {
      const record = found.get(entry);
      if (record instanceof PicoError) throw record;
      // The read has reached its limit of bytes before this record, so the entry goes into a later page.
      if (record === undefined) incomplete.push(entry);
      // If another request has made the queue fair meanwhile, it has completed the entries, and their order must not change.
      else if (record !== "missing" && entry.state !== "settled" && !state.isFair) {
        if (lacksKeys) state.entries.assignSlotKey(entry, keyHashOf(record.key));
        const priority = lacksPriorities ? priorityInHeaders(record.headers) : 0;
        if (priority !== 0) state.entries.setTraits(entry, withPriority(entry.traits, priority));
      }
    }
    await store();
  }
}
