/** A transactional producer that writes to a stream's owner directly, and is its own coordinator. */
import type { NewRecord } from "../../src/engine/records/record.ts";
import type { Streams } from "../../src/services/streams/service/streams.ts";
import type { AppendResult } from "../../src/services/streams/stream-service.ts";

/** A body such as `key=value` gets that key. */
function recordOf(text: string): NewRecord {
  const [key, value] = text.split("=");
  return { key: value === undefined ? null : Buffer.from(key ?? ""), headers: [], body: Buffer.from(value ?? text) };
}

export class TransactionWriter {
  transactionNumber = 1;
  producerEpoch = 0;
  sequence = 0;
  enlistCount = 0;
  /** Runs between the coordinator's response and the append. */
  afterEnlist: () => Promise<unknown> = async () => {};

  constructor(
    public streams: Streams,
    readonly name: string,
    readonly producerId = 1n,
  ) {}

  /** Writes one batch. `bodies` are separated by spaces. */
  async send(bodies: string): Promise<AppendResult> {
    const { name, producerId, producerEpoch, transactionNumber } = this;
    const records = bodies.split(" ").map(recordOf);
    const stamp = { producerId, producerEpoch, baseSequence: this.sequence, recordCount: records.length };
    this.sequence += records.length;
    const enlist = async (): Promise<number> => {
      this.enlistCount += 1;
      await this.afterEnlist();
      return transactionNumber;
    };
    const kafka = { stamp, ifUnknown: "accept" as const, transaction: { transactionalId: `id ${producerId}`, enlist } };
    const request = { name, records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null, kafka };
    return (await this.streams.submit(request)).result;
  }

  commit(): Promise<void> {
    return this.mark(this.transactionNumber++, true);
  }

  abort(): Promise<void> {
    return this.mark(this.transactionNumber++, false);
  }

  async mark(transactionNumber: number, isCommit: boolean, producerEpoch = this.producerEpoch): Promise<void> {
    const { streamId } = await this.streams.head(this.name);
    await this.streams.transactions.writeMarker(streamId, { producerId: this.producerId, producerEpoch, transactionNumber, isCommit });
  }
}
