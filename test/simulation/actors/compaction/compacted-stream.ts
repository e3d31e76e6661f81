/** The compacted stream of a run, and the requests that its actors share. */
import { utf8Decoder } from "../../../../src/lib/bytes.ts";
import type { OptionsChange } from "../../../../src/metadata/commands/stream-options.ts";
import type { ReadPage, ReadRequest } from "../../../../src/services/streams/stream-service.ts";
import { CompactionChecker, type StoredKeyedRecord, type WholeRead } from "../../checkers/compaction-checker.ts";
import type { Client } from "../../clients/client.ts";
import type { Stage } from "../../clients/stage.ts";
import type { Prng } from "../../world/prng.ts";

export const COMPACTED_TOPIC = "compacted";
/** It belongs to the compaction checker, not to the model of plain streams, and is never deleted. */
export const COMPACTED_STREAM = `/${COMPACTED_TOPIC}`;
/** Two streams, so that small bases share objects. */
export const COMPACTED_TOPICS = [COMPACTED_TOPIC, `${COMPACTED_TOPIC}2`] as const;

export class CompactedStream {
  readonly name: string;
  readonly checker: CompactionChecker;
  readonly keyCount: number;
  /** Null for the default, which is longer than the run. */
  readonly tombstoneRetentionMs: number | null;
  isCreated = false;
  /** The highest tail that a client has seen. */
  tail = 0;

  constructor(
    readonly topic: string,
    readonly stage: Stage,
    readonly client: Client,
    private readonly prng: Prng,
  ) {
    this.name = `/${topic}`;
    this.keyCount = Math.round(prng.magnitude(2, 60));
    this.tombstoneRetentionMs = prng.chance(0.25) ? null : Math.floor(prng.magnitude(1, 20_000));
    this.checker = new CompactionChecker(stage.world, this.tombstoneRetentionMs !== null);
  }

  /** Returns whether the change is known to be applied. */
  async setOptions(options: OptionsChange): Promise<boolean> {
    const { name } = this;
    // Any node serves it, so the response says nothing about the owner.
    const subject = { name: "", detail: `${name} ${JSON.stringify(options)}` };
    const response = await this.client.ask("compaction settings", subject, (_service, topics) =>
      topics.setOptions(name, { options, retention: {} }),
    );
    return response.kind === "value";
  }

  /** Reads everything and checks it. Returns null if a request fails. */
  async read(timeoutMs?: number): Promise<WholeRead | null> {
    const { name, prng, client } = this;
    const bytesMax = Math.round(prng.magnitude(5000, 4_000_000));
    const pages: ReadPage[] = [];
    const records: StoredKeyedRecord[] = [];
    for (;;) {
      const request: ReadRequest = { name, from: pages.at(-1)?.next ?? "start", recordsMax: 0, bytesMax };
      const response = await client.ask(
        "compacted read",
        { name, detail: ` ${request.from}` },
        (service) => service.read(request),
        timeoutMs,
      );
      if (response.kind !== "value") return null;
      const { info, next, isUpToDate } = response.value;
      pages.push(response.value);
      records.push(...recordsOf(response.value));
      if (!isUpToDate) continue;
      const isAtomic = pages.every((page) => page.info.generation === info.generation);
      const read = { records, startOffset: info.startOffset, endOffset: next, isAtomic };
      this.checker.checkRead(read);
      return read;
    }
  }
}

function* recordsOf({ slices }: ReadPage): Generator<StoredKeyedRecord> {
  for (const { batch, from, to } of slices) {
    const cursor = batch.cursorAt(from);
    do {
      const { offset, key, body } = cursor.record();
      yield {
        offset,
        key: utf8Decoder.decode(key ?? undefined),
        label: body === null ? null : (utf8Decoder.decode(body).split(" ")[0] ?? ""),
      };
    } while (cursor.offset + 1 < to && cursor.next());
  }
}
