/** Implements `PartitionTransactions` on top of the sessions. */
import type { Engine } from "../../../engine/engine.ts";
import type { KafkaProducer } from "../../../engine/records/kafka-producers.ts";
import { type OpenTransaction, openTransactionOf, type TransactionMarker } from "../../../engine/records/transactions.ts";
import { isPicoError, unavailable } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { KafkaProducerInfo, OpenTransactionInfo, PartitionTransactions } from "../partition-transactions.ts";
import { SEQUENCE_SPACE } from "../sessions/kafka-append.ts";
import type { StreamSession } from "../sessions/session.ts";
import type { SessionTable } from "../sessions/session-table.ts";
import type { SessionAccess } from "./session-access.ts";

/** Stands for a producer of which a stream has only a marker. */
const NOTHING_WRITTEN: KafkaProducer = { producerEpoch: 0, lastUsedMs: 0, batches: [] };

export interface StreamTransactionsDeps {
  readonly metadata: Metadata;
  readonly engine: Pick<Engine, "isStarted">;
  readonly table: SessionTable;
  readonly access: SessionAccess;
}

export class StreamTransactions implements PartitionTransactions {
  constructor(private readonly deps: StreamTransactionsDeps) {}

  async writeMarker(streamId: number, marker: TransactionMarker): Promise<void> {
    const { metadata, engine, access } = this.deps;
    // This node may not know a new stream yet.
    if (metadata.view.streamById(streamId) === null) await metadata.catchUp();
    const entry = metadata.view.streamById(streamId);
    if (entry === null || entry.isDeleted) return;
    const changed = () => unavailable(`stream ${entry.name} has just been deleted or got partitions`);
    try {
      await access.use(entry.name, (session) => {
        if (session.streamId !== streamId) throw changed();
        // Until this node can write, the state that it has read may not be durable.
        if (!engine.isStarted) throw unavailable("this node cannot accept appends yet");
        const isRepeated = marker.transactionNumber <= (session.tail.finishedTransaction(marker.producerId)?.transactionNumber ?? 0);
        return isRepeated ? session.whenSettled() : session.changeTransactions({ kind: "end", marker });
      });
    } catch (error) {
      if (metadata.view.streamById(streamId)?.isDeleted !== false) return;
      throw isPicoError(error, "not_found") || isPicoError(error, "gone") ? changed() : error;
    }
  }

  listOpen(): OpenTransactionInfo[] {
    const found: OpenTransactionInfo[] = [];
    for (const { streamId, log } of this.deps.table.sessions()) {
      if (log.durableTransactions !== undefined) for (const open of log.durableTransactions.open) found.push(infoOf(streamId, open));
    }
    return found;
  }

  async describeProducers(name: string): Promise<KafkaProducerInfo[]> {
    const { access } = this.deps;
    return access.gated(() =>
      access.use(name, async (session) => {
        const producers = producersOf(session);
        await session.whenSettled();
        return producers;
      }),
    );
  }
}

function producersOf({ streamId, tail }: StreamSession): KafkaProducerInfo[] {
  return Array.from(new Set([...tail.kafkaProducers.keys(), ...tail.finishedProducerIds]), (producerId) => {
    const written = tail.kafkaProducers.get(producerId) ?? NOTHING_WRITTEN;
    const finished = tail.finishedTransaction(producerId);
    const producerEpoch = Math.max(written.producerEpoch, finished?.producerEpoch ?? 0);
    const last = producerEpoch === written.producerEpoch ? written.batches.at(-1) : undefined;
    const open = openTransactionOf(tail.transactions, producerId);
    return {
      producerId,
      producerEpoch,
      lastSequence: last === undefined ? -1 : (last.baseSequence + last.recordCount - 1) % SEQUENCE_SPACE,
      lastUsedMs: Math.max(written.lastUsedMs, finished?.endedMs ?? 0),
      open: open === undefined ? null : infoOf(streamId, open),
    };
  });
}

function infoOf(streamId: number, { ranges, ...open }: OpenTransaction): OpenTransactionInfo {
  return { streamId, ...open, firstOffset: ranges.first };
}
