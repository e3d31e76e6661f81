/** The batches that writers send to topics. Each record's body names its batch and index, so a reader can look up what was sent. */

import { hashKey, hashKeyless } from "../../../../src/domain/key-hash.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import type { ProducerStamp } from "../../../../src/engine/records/tail-state.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";

export interface TopicBatchPlan {
  readonly name: string;
  /** One per record. Null for a record without a key. */
  readonly keys: readonly (string | null)[];
  readonly paddingBytes: number;
  readonly producer: ProducerStamp | null;
  /** The number of partitions that every attempt is routed over, or null for all. */
  readonly partitionCount: number | null;
}

export interface SentRecord {
  readonly batch: TopicBatch;
  readonly index: number;
  /** For example `12.3`. */
  readonly identity: string;
  readonly key: string | null;
  /** Null if the node chooses it at random. */
  readonly hash: number | null;
  readonly content: NewRecord;
  /** Key and body bytes. */
  readonly sizeBytes: number;
}

export class TopicBatch {
  readonly records: readonly SentRecord[];
  /** The attempts that have stored records, or may have, or still may. */
  effectiveAttempts = 0;
  /** True time of the first acknowledgement, by topic id. A retry can reach a later topic of the same name. */
  readonly ackedMs = new Map<number, number>();

  constructor(
    readonly batchId: number,
    readonly plan: TopicBatchPlan,
    /** True time of the first attempt. */
    readonly sentMs: number,
  ) {
    const { keys, producer, paddingBytes } = plan;
    const keylessHash = producer === null ? null : hashKeyless(producer.producerId, producer.producerEpoch, producer.seq);
    this.records = keys.map((key, index) => {
      const identity = `${batchId}.${index}`;
      const keyBytes = key === null ? null : utf8Encoder.encode(key);
      const body = utf8Encoder.encode(`{"i":"${identity}","p":"${"x".repeat(paddingBytes)}"}`);
      const hash = keyBytes === null ? keylessHash : hashKey(keyBytes);
      const sizeBytes = (keyBytes?.length ?? 0) + body.length;
      return { batch: this, index, identity, key, hash, content: { key: keyBytes, headers: [], body }, sizeBytes };
    });
  }

  /** Returns copies, so that a server that mutates them cannot change the expected records. */
  toSend(): NewRecord[] {
    return this.records.map(({ content: { key, body } }) => ({ key: key?.slice() ?? null, headers: [], body: body?.slice() ?? null }));
  }
}
