/** Uses a compacted stream: writes and deletes keys as HTTP and Kafka do, reads it whole, changes its settings, trims it and moves it. */
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { unavailable } from "../../../../src/lib/errors.ts";
import type { OptionsChange } from "../../../../src/metadata/commands/stream-options.ts";
import { buildBatch, textRecord } from "../../../api/kafka/support/batches.ts";
import type { KeyedRecord } from "../../checkers/compaction-checker.ts";
import type { ClientResponse } from "../../clients/client.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { CompactedStream } from "./compacted-stream.ts";

export class CompactionActor extends ClientActor {
  #labelCount = 0;

  constructor(
    private readonly stream: CompactedStream,
    name: string,
    thinkMs: number,
    /** Null in a run with one node. */
    private readonly move: (() => Promise<unknown>) | null,
  ) {
    super(stream.stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, stream } = this;
    const { name, client } = stream;
    if (!stream.isCreated) await this.#create();
    else if (prng.chance(0.25)) await stream.read();
    else if (this.move !== null && prng.chance(0.08)) await this.move();
    else if (prng.chance(0.08)) await stream.setOptions(this.#drawChange());
    else if (prng.chance(0.02)) {
      const offset = BigInt(prng.between(0, stream.tail >> 1));
      await client.ask("compacted trim", { name, detail: ` ${offset}` }, (service) => service.trim(name, offset));
    } else await this.#write();
  }

  async #create(): Promise<void> {
    const { stream } = this;
    const { name, tombstoneRetentionMs } = stream;
    const options = { compact: true, compactMaxLagMs: 1000, ...(tombstoneRetentionMs !== null && { tombstoneRetentionMs }) };
    const request = {
      name,
      options,
      contentType: "text/plain",
      ttlSeconds: null,
      expiresAtMs: null,
      isClosed: false,
      records: [],
      fork: null,
    };
    const response = await stream.client.ask("compacted create", { name, detail: "" }, (service) => service.create(request));
    if (response.kind === "value") stream.isCreated = true;
  }

  #drawChange(): OptionsChange {
    const { prng } = this;
    return prng.pick<OptionsChange>([
      { compact: prng.chance(0.7) ? true : null },
      { compact: true, compactMinLagMs: prng.chance(0.5) ? null : prng.between(1, 5000) },
      { compact: true, compactMaxLagMs: prng.chance(0.3) ? null : prng.between(1, 5000) },
      { compact: true, compactDirtyRatio: prng.pick([0, 0.1, 0.9]) },
    ]);
  }

  async #write(): Promise<void> {
    const { prng, stream } = this;
    const written = Array.from({ length: prng.between(1, 8) }, (): KeyedRecord => {
      const key = prng.below(stream.keyCount);
      // Odd keys are never deleted, so no lost response can excuse their absence.
      const isTombstone = key % 2 === 0 && prng.chance(0.3);
      return { key: `k${key}`, label: isTombstone ? null : `${this.name.replaceAll(" ", "-")}/${this.#labelCount++}` };
    });
    // A Kafka batch is wrapped if it is large, or if its codec shrinks it.
    const padding = " ".repeat(prng.chance(0.2) ? 1500 : prng.below(100));
    const records = written.map(({ key, label }) => ({ ...textRecord(`${label} ${padding}`, key), ...(label === null && { body: null }) }));
    stream.checker.noteSent(written);
    const response = await (prng.chance(0.5) ? this.#append(records) : this.#produce(records));
    if (response.kind === "unreachable") stream.checker.noteNotStored(written);
    if (response.kind !== "value") return;
    stream.checker.noteAcknowledged(written, response.value);
    stream.tail = Math.max(stream.tail, response.value + written.length);
  }

  /** Returns the first offset. */
  #append(records: readonly NewRecord[]): Promise<ClientResponse<number>> {
    const { name, client } = this.stream;
    const request = { name, records, close: false, producer: null, matchTail: null, streamSeq: null, mimeType: null };
    return client.ask(
      "compacted append",
      { name, detail: "" },
      async (service) => (await service.append(request)).nextOffset - records.length,
    );
  }

  #produce(records: readonly NewRecord[]): Promise<ClientResponse<number>> {
    const { name, topic, client } = this.stream;
    const batch = { topic, records: buildBatch(records, { compression: this.prng.pick(COMPRESSIONS) }), afterMs: 0 };
    return client.ask("compacted produce", { name, detail: "" }, async (_service, _topics, { built }) => {
      const [result] = (await built.produce?.([batch])) ?? [];
      if (result === undefined || result.errorCode !== undefined) throw unavailable("the batch was not acknowledged");
      return Number(result.baseOffset);
    });
  }
}
