/** A relay in front of a Kafka listener that notes how producers compress. Some silently fall back to no compression. */
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { APIS } from "../../../../src/api/kafka/wire/apis.ts";
import { FrameSplitter } from "../../../../src/api/kafka/wire/frame-splitter.ts";
import { decodeRequest, type KafkaRequest } from "../../../../src/api/kafka/wire/frames.ts";
import { ATTRIBUTES_AT } from "../../../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS } from "../../../../src/engine/kafka-batch/compression.ts";

const FRAME_BYTES_MAX = 2 ** 24;
const CODEC_MASK = 7;

export class CodecTap implements Disposable {
  targetPort = 0;
  readonly #batches: { readonly topic: string; readonly codec: string | undefined }[] = [];
  readonly #server = createServer((client) => {
    const target = connect(this.targetPort, "127.0.0.1");
    const splitter = new FrameSplitter(FRAME_BYTES_MAX);
    client.on("error", () => target.destroy());
    target.on("error", () => client.destroy());
    client.pipe(target).pipe(client);
    client.on("data", (chunk: Buffer) => {
      splitter.push(Buffer.from(chunk));
      for (let frame = splitter.next(); frame !== null; frame = splitter.next()) this.#note(frame);
    });
  });

  /** Returns the address. */
  async listen(): Promise<string> {
    await once(this.#server.listen(0, "127.0.0.1"), "listening");
    return `127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  codecsOf(topic: string): Set<string | undefined> {
    return new Set(this.#batches.filter((batch) => batch.topic === topic).map(({ codec }) => codec));
  }

  [Symbol.dispose](): void {
    this.#server.close();
  }

  #note(frame: Uint8Array): void {
    if (Buffer.from(frame).readInt16BE() !== APIS.Produce.key) return;
    for (const { name, partitionData } of (decodeRequest(frame) as KafkaRequest<"Produce">).body.topicData) {
      for (const { records } of partitionData) {
        this.#batches.push({ topic: name, codec: COMPRESSIONS[Buffer.from(records ?? []).readInt16BE(ATTRIBUTES_AT) & CODEC_MASK] });
      }
    }
  }
}
