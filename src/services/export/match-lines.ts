/**
 * Encodes the matches of a search as the JSON Lines of an export.
 *
 * Until the search has ended, the output stops in the middle of a line. Some proxies and browsers hide that a connection was cut, and a
 * partial file is then still not valid JSON, so that `pico import` rejects it.
 */
import type { Steps } from "../../lib/async/work-queue.ts";
import { concatBytes, EMPTY_BYTES } from "../../lib/bytes.ts";
import type { RecordDecoder } from "../schemas/record-decoder.ts";
import type { FoundMatches, Match } from "../search/search.ts";
import type { FileRecord } from "./formats/columns.ts";
import { payloadOf } from "./formats/file-builder.ts";
import { JsonLinesEncoder } from "./formats/json-lines-encoder.ts";

const LINE_END_BYTES = "}\n".length;

export class MatchLines {
  #heldBack: Uint8Array = EMPTY_BYTES;

  /** `payloadPrefix` precedes a payload's path in its object key. */
  constructor(private readonly payloadPrefix: string) {}

  /** Returns the next bytes of the file, which may be none. The decoder must have loaded the schemas of the matches. */
  *encode({ matches, contentType, decoder, progress }: FoundMatches): Steps<Uint8Array> {
    const chunks = [this.#heldBack];
    for (const [segment, own] of Map.groupBy(matches, ({ segmentId = 0 }) => segmentId)) {
      const encoder = new JsonLinesEncoder({ contentType, segment });
      for (const match of own) {
        const chunk = encoder.add(this.#toFileRecord(match, decoder));
        if (chunk.length === 0) continue;
        chunks.push(chunk);
        yield;
      }
      chunks.push(encoder.finish());
    }
    const bytes = concatBytes(chunks);
    if (progress.next === null) return bytes;
    this.#heldBack = bytes.slice(-LINE_END_BYTES);
    return bytes.subarray(0, -LINE_END_BYTES);
  }

  #toFileRecord({ record }: Match, decoder: RecordDecoder): FileRecord {
    if (record.isReference && record.body !== null) return { ...record, payload: payloadOf(record.body, this.payloadPrefix) };
    const key = decoder.decode(record, "key");
    const body = decoder.decode(record, "body");
    if (key === null && body === null) return record;
    return {
      ...record,
      decodedKey: key === null ? undefined : (key.json ?? null),
      decodedBody: body === null ? undefined : (body.json ?? null),
      hasHalfSurrogate: body?.hasHalfSurrogate,
    };
  }
}
