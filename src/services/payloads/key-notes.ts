/**
 * Stores which record keys have had a payload in a period, so that an erasure knows it even if their records have been trimmed.
 *
 * A note is an object with the bytes of the key, and is named like a payload of that period (`keyNoteName`). No record refers to it, so
 * the period's first sweep deletes it. Until then, a backup copies it with the payloads.
 *
 * Invariant: a note is durable before a reference with its key is appended, and before a queue uploads a copy for one.
 */
import type { ListPage, ObjectStore } from "../../io/storage/object-store.ts";
import { mapConcurrently } from "../../lib/async/map-concurrently.ts";
import { isPicoError, unavailable } from "../../lib/errors.ts";
import { keyNoteName, keyNotesPrefix, type PayloadPeriod, payloadKey } from "../../metadata/state/payload-key.ts";

/** A page's keys are held in memory. */
const NOTES_PER_PAGE = 256;
const CONCURRENT_READS_MAX = 32;
/** Names held in memory, at about 200 bytes each. */
const REMEMBERED_NOTES_MAX = 1000;

export class KeyNoteWriter {
  /** A key often has several payloads in one period. */
  readonly #stored = new Set<string>();

  constructor(
    private readonly clusterId: string,
    private readonly store: Pick<ObjectStore, "create">,
  ) {}

  /** Resolves once the note is durable. */
  async write(period: PayloadPeriod, recordKey: Uint8Array): Promise<void> {
    const objectKey = payloadKey(this.clusterId, keyNoteName(period, recordKey));
    if (this.#stored.has(objectKey)) return;
    try {
      await this.store.create(objectKey, recordKey);
    } catch (error) {
      // Only the outcome of the note is unknown. Its append has certainly not happened.
      if (!isPicoError(error, "unknown_outcome")) throw error;
      throw unavailable("the store has not confirmed a write that precedes the append of a payload; try again", { cause: error });
    }
    if (this.#stored.size >= REMEMBERED_NOTES_MAX) this.#stored.clear();
    this.#stored.add(objectKey);
  }
}

/** Yields the record keys that have had a payload in the period. The result is complete only if the period is still open afterwards. */
export async function* readKeyNotes(
  clusterId: string,
  store: Pick<ObjectStore, "list" | "read">,
  period: PayloadPeriod,
): AsyncGenerator<Uint8Array> {
  let after: string | null = null;
  do {
    const page: ListPage = await store.list(keyNotesPrefix(clusterId, period), { after, limit: NOTES_PER_PAGE });
    const recordKeys = await mapConcurrently(page.objects, CONCURRENT_READS_MAX, ({ key }) => store.read(key));
    for (const recordKey of recordKeys) if (recordKey !== null) yield recordKey;
    after = page.next;
  } while (after !== null);
}
