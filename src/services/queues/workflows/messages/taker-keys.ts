/** Caches the keys of takers. A taker's record may be days old, and would otherwise be fetched from the object store for each message. */
import { copyRecord, type StoredRecord } from "../../../../engine/records/record.ts";
import { EMPTY_BYTES } from "../../../../lib/bytes.ts";
import { DEAD_LETTER_HEADERS } from "../../../../wire/queue-settings.ts";
import { type QueueContext, sentJobOfEntry } from "../../core/context.ts";
import { isErasedLetter, isErasedRecord } from "../../definitions/erased-letters.ts";
import { headerText } from "../../definitions/record-headers.ts";
import type { Entry } from "../../state/entries/entry.ts";

export class TakerKeys {
  /** The records lack their bodies. Only a dead letter keeps its headers, which tell an erasure where its job was sent. */
  readonly #records = new WeakMap<Entry, StoredRecord>();

  constructor(private readonly context: QueueContext) {}

  /** Returns null if the taker's record is gone. */
  async keyOf(taker: Entry): Promise<Uint8Array | null> {
    const record = this.#records.get(taker) ?? (await this.#load(taker));
    return record === null ? null : (sentJobOfEntry(this.context, taker, record).record.key ?? EMPTY_BYTES);
  }

  /** Whether a running erasure is going to cancel the taker. That is known only once `keyOf` has read its record. */
  isBeingErased(taker: Entry): boolean {
    const { view } = this.context;
    const record = this.#records.get(taker);
    return record !== undefined && (isErasedRecord(view, taker.streamId, record) || (isLetter(record) && isErasedLetter(view, record)));
  }

  async #load(taker: Entry): Promise<StoredRecord | null> {
    const record = await this.context.records.loadOne(taker);
    if (record === null) return null;
    // The copy does not keep the record's page in memory.
    const copy = copyRecord(isLetter(record) ? record : { ...record, headers: [] }, null);
    this.#records.set(taker, copy);
    return copy;
  }
}

function isLetter(record: StoredRecord): boolean {
  return headerText(record, DEAD_LETTER_HEADERS.source) !== null;
}
