/**
 * Rules out most stored records without decoding them. It searches the bytes of a whole batch at once for what every match must have,
 * and then only compares positions. A block of a data object has one batch of a busy stream.
 *
 * Invariant: where it gives a result, the filter and `compileOmissionTest` give the same. It is built from the filter's own parts, and
 * leaves every match and every doubt to the filter. It is not for records that a schema decodes.
 */
import { isAscii } from "node:buffer";
import type { RecordBatchView, RecordCursor } from "../../engine/records/record-batch-view.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { MIB } from "../../lib/units.ts";
import { FRAME_HEADER_SUFFIX } from "../schemas/record-decoder.ts";
import { STEP_BYTES } from "./byte-search.ts";
import type { Verdict } from "./condition-evaluator.ts";
import { Occurrences } from "./occurrences.ts";
import { type OmissionReason, omissionOfKey } from "./omissions.ts";
import { bufferOf, compileSearchChoice, type PieceSearch } from "./piece-search.ts";
import { both, type FilterParts, type FilterResult, lenientDecoder, resultWithoutReading, resultWithoutText } from "./record-filter.ts";

/** Decoding cannot pause, so the bodies of a larger batch are decoded one by one. */
const DECODED_BYTES_MAX = MIB;

export class QuickTest {
  /** For the key and for each name and value of a header: the bytes of which a match has at least one in its meta. */
  readonly #required: readonly (readonly Occurrences[])[];
  readonly #frameHeaders = new Occurrences("meta", utf8Encoder.encode(FRAME_HEADER_SUFFIX));
  readonly #chooseSearch: ReturnType<typeof compileSearchChoice> | null;
  #batch: RecordBatchView | null = null;
  #textSearches: { readonly inMeta: PieceSearch; readonly inBody: PieceSearch } | null = null;
  /** The bodies of the batch, or null if they have to be decoded one by one. Undefined until one is needed. */
  #asciiBodies: string | null | undefined;

  constructor(private readonly parts: FilterParts) {
    const { keys, headers, text } = parts;
    const ofHeaders = headers.flatMap(({ name, value }) => [...(value === null ? [] : [[value]]), [utf8Encoder.encode(name)]]);
    const required = keys === null ? ofHeaders : [keys, ...ofHeaders];
    this.#required = required.map((spellings) => spellings.map((bytes) => new Occurrences("meta", bytes)));
    this.#chooseSearch = text === "" ? null : compileSearchChoice(text);
  }

  /** Returns "mismatch", why the record is skipped, or null to leave it to the filter. */
  resultOf(cursor: RecordCursor): "mismatch" | OmissionReason | null {
    if (cursor.isReference || this.#frameHeaders.areIn(cursor)) return null;
    const result = this.#filterResultOf(cursor);
    if (result !== "mismatch") return result === "match" ? null : result;
    const { batch, keyStart, keyLength } = cursor;
    return omissionOfKey(this.parts.keys !== null, batch.bytes, keyStart, keyStart + keyLength) ?? result;
  }

  #filterResultOf(cursor: RecordCursor): FilterResult | null {
    if (!this.#mayHaveKeyAndHeaders(cursor)) return "mismatch";
    if (cursor.sizeBytes > STEP_BYTES) return null;
    if (cursor.batch !== this.#batch) this.#enter(cursor.batch);
    const { bodyStart, batch } = cursor;
    const bodyEnd = bodyStart + Math.max(0, cursor.bodyLength);
    // Bytes do not prove that the record has the key, a header or the text. Without them it is a mismatch, so only that result is certain.
    const hasKeyAndHeaders = this.#required.length === 0;
    if (!this.#mayHaveText(cursor, bodyEnd)) return certain(resultWithoutText(batch.bytes, bodyStart, bodyEnd), hasKeyAndHeaders);
    if (this.parts.conditions.tests.length === 0) return null;
    const result = resultWithoutReading(batch.bytes, bodyStart, bodyEnd) ?? this.#testConditions(this.#decode(batch, bodyStart, bodyEnd));
    // A framed body has the same result with and without the text.
    return certain(result, hasKeyAndHeaders && (this.#chooseSearch === null || result === "framed"));
  }

  #mayHaveKeyAndHeaders(cursor: RecordCursor): boolean {
    for (const spellings of this.#required) if (!Occurrences.areAnyIn(spellings, cursor)) return false;
    return true;
  }

  #enter(batch: RecordBatchView): void {
    const { bytes, metaStart, bodiesStart, end } = batch;
    const choose = this.#chooseSearch;
    this.#batch = batch;
    this.#asciiBodies = undefined;
    this.#textSearches = choose && { inMeta: choose(bytes, metaStart, bodiesStart), inBody: choose(bytes, bodiesStart, end) };
  }

  #mayHaveText({ batch: { bytes }, extrasStart, metaEnd, bodyStart }: RecordCursor, bodyEnd: number): boolean {
    const searches = this.#textSearches;
    return searches === null || searches.inMeta(bytes, extrasStart, metaEnd) || searches.inBody(bytes, bodyStart, bodyEnd);
  }

  #testConditions(body: string): FilterResult {
    const { conditions } = this.parts;
    return conditions.read(body) ?? conditions.tests.reduce<Verdict>(both, "match");
  }

  /** Decoding the bodies of a batch at once is faster than one by one. Only ASCII keeps their positions. */
  #decode({ bytes, bodiesStart, end: bodiesEnd }: RecordBatchView, start: number, end: number): string {
    if (this.#asciiBodies === undefined) {
      const bodies = bufferOf(bytes, bodiesStart, bodiesEnd);
      this.#asciiBodies = bodies.length <= DECODED_BYTES_MAX && isAscii(bodies) ? bodies.toString("latin1") : null;
    }
    return this.#asciiBodies?.slice(start - bodiesStart, end - bodiesStart) ?? lenientDecoder.decode(bytes.subarray(start, end));
  }
}

function certain(result: FilterResult, hasEarlierParts: boolean): FilterResult | null {
  return result === "mismatch" || hasEarlierParts ? result : null;
}
