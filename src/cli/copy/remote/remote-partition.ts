/** The requests of `pico copy` to one sequence of offsets: a plain stream, a partition, or a segment of an elastic topic. */
import { isStreamError } from "../../../client/core/errors/stream-error.ts";
import { type PartSelector, partPathOf, withQuery } from "../../../client/core/stream/stream-path.ts";
import type { HttpResponse } from "../../../client/http/transport.ts";
import type { PayloadReference } from "../../../client/payload/download.ts";
import { utf8Decoder } from "../../../lib/bytes.ts";
import { PicoError } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
import { KIB } from "../../../lib/units.ts";
import { PICO_HEADERS } from "../../../wire/header-names.ts";
import type { TopicLayout } from "../../../wire/schemas/topic-layout.ts";
import type { RemoteStream } from "./remote-stream.ts";

/** The target writes a request in one turn, with up to two entries for each record. This keeps that turn short. */
const PAGE_RECORDS_MAX = 2048;
const SEARCH_PAGE_BYTES = 256 * KIB;

/** A record of a JSON read. Members that are not listed are passed on unchanged. */
export interface JsonRecord {
  readonly seq: number;
  readonly timestamp: number;
  readonly event_time?: number;
  readonly key?: string | null;
  readonly key_b64?: string;
  readonly body?: string | null;
  readonly body_b64?: string;
  readonly headers?: readonly { readonly name: string; readonly value?: string | null }[];
  readonly payload?: PayloadReference;
}

export interface Extent {
  /** The trim point. */
  readonly start: number;
  readonly tail: number;
  /** A queue has removed finished jobs between `start` and this offset. 0 if it has not. */
  readonly thinnedTo: number;
}

export interface Page {
  readonly records: readonly JsonRecord[];
  readonly next: number;
  readonly jsonBytes: number;
  /** The page is empty because a trim has removed its records. */
  readonly isTrimmed?: true;
}

/** The body of `POST /_sys/copy/{name}`. */
export interface CopyDocument {
  readonly from: number;
  readonly next: number;
  readonly records: readonly object[];
  readonly producer: string;
  readonly append: boolean;
}

export class RemotePartition {
  readonly #path: string;

  /** Without a selector, an elastic topic can only be written to. */
  constructor(
    readonly stream: RemoteStream,
    private readonly selector: PartSelector | null,
  ) {
    this.#path = partPathOf(stream.name, selector);
  }

  static of(stream: RemoteStream, { kind }: TopicLayout, id: number): RemotePartition {
    if (kind === "stream") return new RemotePartition(stream, null);
    return new RemotePartition(stream, kind === "elastic" ? { segment: id } : { partition: id });
  }

  /** Such as `partition 2 of /orders`. */
  get label(): string {
    const [selected] = Object.entries(this.selector ?? {});
    return selected === undefined ? this.stream.name : `${selected.join(" ")} of ${this.stream.name}`;
  }

  async extent(): Promise<Extent> {
    const { headers } = await this.stream.send("HEAD", this.#path);
    return {
      start: Number(headers.get(PICO_HEADERS.startSeq)),
      tail: Number(headers.get(PICO_HEADERS.nextSeq)),
      thinnedTo: Number(headers.get(PICO_HEADERS.thinnedSeq) ?? 0),
    };
  }

  /** Trimmed offsets read as a gap, because retention goes on during a copy. The page ends at `end` at the latest. */
  async read(from: number, end: number, bytesMax: number): Promise<Page> {
    try {
      const { body, headers } = await this.#get(from, Math.min(PAGE_RECORDS_MAX, end - from), bytesMax);
      const next = Math.min(end, Number(headers.get(PICO_HEADERS.nextSeq)));
      if (!(next > from)) throw new PicoError("conflict", `${this.label} now ends at offset ${from}, not ${end}; it was replaced`);
      const records: JsonRecord[] = JSON.parse(utf8Decoder.decode(body));
      const jsonBytes = body.length;
      freeBuffer(body);
      return { records: records.filter(({ seq }) => seq < next), next, jsonBytes };
    } catch (error) {
      const start = isStreamError(error, "offset_gone") ? error.facts.start : undefined;
      if (start === undefined) throw error;
      return { records: [], next: Math.min(end, start), jsonBytes: 0, isTrimmed: true };
    }
  }

  /** Returns the first record in `[start, end)`, or null if there is none. */
  async firstRecordIn(start: number, end: number): Promise<JsonRecord | null> {
    for (let from = start; from < end; ) {
      const { records, next } = await this.read(from, end, 1);
      if (records[0] !== undefined) return records[0];
      from = next;
    }
    return null;
  }

  /** Returns the last record in `[start, end)`, or null if there is none. */
  async lastRecordIn(start: number, end: number): Promise<JsonRecord | null> {
    for (let to = end, span = 1; to > start; to -= span, span *= 2) {
      let last: JsonRecord | null = null;
      for (let from = Math.max(start, to - span); from < to; ) {
        const page = await this.read(from, to, SEARCH_PAGE_BYTES);
        last = page.records.at(-1) ?? last;
        from = page.next;
      }
      if (last !== null) return last;
    }
    return null;
  }

  /** Whether there are offsets after `tail`. A read accepts those that an open transaction hides, although `HEAD` ends before them. */
  hasOffsetsAfter(tail: number): Promise<boolean> {
    return this.#get(tail + 1, 1, 1).then(
      () => true,
      (error: unknown) => (isStreamError(error, "bad_request") ? false : Promise.reject(error)),
    );
  }

  async trim(offset: number): Promise<void> {
    await this.stream.send("POST", this.#path, { [PICO_HEADERS.trimSeq]: String(offset) });
  }

  /** Returns null once the part is stored, or the copy's position if that is not `from`. It may be `next` after a lost response. */
  async write(document: CopyDocument): Promise<number | null> {
    try {
      await this.stream.sendJson("POST", `/_sys/copy${this.#path}`, document);
      return null;
    } catch (error) {
      if (isStreamError(error, "payload_too_large")) {
        const problem = `the records at offsets ${document.from} to ${document.next - 1} are too large for ${this.label} as JSON`;
        throw new PicoError("payload_too_large", `${problem}; raise its server's --max-request-size, and repeat the command`, {}, error);
      }
      const position = isStreamError(error, "match_failed") ? error.facts.tail : undefined;
      if (typeof position !== "number") throw error;
      return position;
    }
  }

  /** The offset of the original up to which this producer has copied, or 0. */
  async positionOf(producer: string): Promise<number> {
    return (await this.write({ from: 0, next: 0, records: [], producer, append: true })) ?? 0;
  }

  #get(seq: number, count: number, bytes: number): Promise<HttpResponse> {
    return this.stream.send("GET", withQuery(this.#path, { seq, count, bytes }));
  }
}
