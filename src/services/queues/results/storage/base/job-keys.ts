/**
 * Stores each job's key with its output and its steps, so that an erasure can find them (`state/format/job-key.ts`).
 *
 * The entry of a leased job has the key, so a worker's report or step costs no read. For any other writer, such as a signal, the job's
 * record is read in the background. If that fails, the key stays unknown until the next append. The replacement in a rerun gets steps before
 * the state leads to its record, so the rerun provides that record (`withRecord`).
 */
import type { StoredRecord } from "../../../../../engine/records/record.ts";
import { supports } from "../../../../../metadata/commands/features.ts";
import { isSameOrigin, type JobOrigin } from "../../../../../wire/jobs.ts";
import { originOfEntry } from "../../../core/endings/ending-job.ts";
import { PRIVATE_SEGMENT_ID } from "../../../definitions/private-jobs.ts";
import type { Entry } from "../../../state/entries/entry.ts";
import { type JobKey, toJobKey } from "../../../state/format/job-key.ts";
import { toRow } from "../../../state/job-streams/inline-streams.ts";
import { keyOfName } from "./job-stream-names.ts";
import type { StorageContext } from "./storage-context.ts";

export class JobKeys {
  /** The names whose jobs' records are being read. */
  readonly #reading = new Set<string>();
  /** By name, the keys of the calls of `withRecord` in progress. */
  readonly #provided = new Map<string, JobKey>();
  /** The number of keys of real streams that `forgetDeleted` has last left. */
  #keptCount = 0;

  constructor(private readonly context: StorageContext) {}

  /** Returns the key to store with these records. If it is unknown, it is added to them as soon as the job's record has been read. */
  find(name: string): JobKey {
    const { metadata, inBackground } = this.context;
    const origin = supports(metadata.view, "queueRecord10") ? keyOfName(name)?.origin : undefined;
    if (origin === undefined) return undefined;
    if (this.#provided.has(name)) return this.#provided.get(name);
    const entry = this.#entryOf(origin);
    if (entry?.leasedKey !== undefined) return entry.leasedKey;
    if (!this.#reading.has(name)) {
      this.#reading.add(name);
      inBackground(this.#readAndAdd(name, origin, entry).finally(() => this.#reading.delete(name)));
    }
    return undefined;
  }

  /** Whatever `append` stores under this name gets the key of `record`. Calls for the same name must not overlap. */
  async withRecord(name: string, record: StoredRecord, append: () => Promise<void>): Promise<void> {
    this.#provided.set(name, toJobKey(record));
    try {
      await append();
    } finally {
      this.#provided.delete(name);
    }
  }

  /** Call it once the job has a real stream. */
  addToOwnStream(name: string): void {
    const { ownStreamKeys } = this.context.state;
    if (ownStreamKeys.find(name) === undefined) ownStreamKeys.set(name, this.find(name));
  }

  /** Calls `forgetDeleted` whenever the number of keys has doubled, so that its cost for each stream is constant. */
  keepUp(): void {
    if (this.context.state.ownStreamKeys.size > 2 * this.#keptCount) this.forgetDeleted();
  }

  /** Forgets the keys of the real streams that no longer exist. */
  forgetDeleted(): void {
    const { state, cluster } = this.context;
    state.ownStreamKeys.keepOnly((name) => cluster.exists(name));
    this.#keptCount = state.ownStreamKeys.size;
  }

  /** Looks where the job was sent, then for a copy that a redrive has appended, and then among the jobs that run from dead letters. */
  #entryOf(origin: JobOrigin): Entry | undefined {
    const { state } = this.context;
    const position = state.firstPositionOf(origin);
    const entry = position === null ? undefined : state.entries.find(position.streamId, position.offset);
    if (entry?.sentAtMs === origin.timestampMs) return entry;
    const copy = state.entries.findCopy(origin);
    if (copy !== undefined || !state.hasHadLetters) return copy;
    for (const leased of state.entries.leased()) {
      const sent = leased.traits?.sentTo?.offset === origin.offset ? originOfEntry(state, leased) : null;
      if (sent !== null && isSameOrigin(sent, origin)) return leased;
    }
    return undefined;
  }

  async #readAndAdd(name: string, origin: JobOrigin, entry: Entry | undefined): Promise<void> {
    const { state, records, cluster, write } = this.context;
    const position = entry ?? state.firstPositionOf(origin);
    const record = position === null ? null : await records.loadOne({ streamId: position.streamId, offset: position.offset });
    // A dead letter, a copy and a private job have the job's key, but a later time.
    const isOfJob = entry !== undefined || origin.segmentId === PRIVATE_SEGMENT_ID || record?.timestampMs === origin.timestampMs;
    const jobKey = record !== null && isOfJob ? toJobKey(record) : undefined;
    if (jobKey === undefined) return;

    const inline = state.inlineStreams.find(name);
    if (inline !== undefined && inline.jobKey === undefined) {
      state.inlineStreams.change({ ...toRow(inline), from: inline.texts.length, texts: [], timesMs: [], jobKey });
    }
    if (cluster.exists(name)) state.ownStreamKeys.set(name, jobKey);
    write();
  }
}
