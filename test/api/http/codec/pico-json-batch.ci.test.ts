import { describe, expect, spyOn, test } from "bun:test";
import { encodePicoJsonRecord, picoJsonBatchSteps } from "../../../../src/api/http/codec/pico-json-batch.ts";
import { BATCH_HEADERS_MAX, BATCH_RECORDS_MAX } from "../../../../src/domain/limits.ts";
import type { StoredRecord } from "../../../../src/engine/records/record.ts";
import { utf8Decoder } from "../../../../src/lib/bytes.ts";
import { isPicoError } from "../../../../src/lib/errors.ts";
import { decodePicoJsonBatch } from "../../../support/pico-batches.ts";

const bytes = (text: string) => new TextEncoder().encode(text);
const decode = (value: unknown) => decodePicoJsonBatch(bytes(typeof value === "string" ? value : JSON.stringify(value)));

describe("decoding JSON batches", () => {
  test("decodes text, base64, null and headers to bytes", () => {
    const batch = { records: [{ key: "k1", headers: [{ name: "t", value: "ab" }], body: "hi" }, { body_b64: "/wA=" }] };
    expect(decode(batch)).toEqual([
      { key: bytes("k1"), headers: [{ name: "t", value: bytes("ab") }], body: bytes("hi") },
      { key: null, headers: [], body: Uint8Array.of(0xff, 0) },
    ]);
  });

  test("absent fields decode to null, empty stays empty, and base64 takes precedence over text", () => {
    expect(decode({ records: [{}] })).toEqual([{ key: null, headers: [], body: null }]);
    expect(decode({ records: [{ body: null, body_b64: null, key: "" }] })).toEqual([{ key: bytes(""), headers: [], body: null }]);
    expect(decode({ records: [{ body: "a", body_b64: "Yg==", x: null }] })[0]?.body).toEqual(bytes("b"));
  });

  test("headers keep order, repeats and null values", () => {
    const headers = [{ name: "b", value: "1" }, { name: "a", value_b64: "/w==" }, { name: "b", value: null }, { name: "" }];
    expect(decode({ records: [{ headers }] })[0]?.headers).toEqual([
      { name: "b", value: bytes("1") },
      { name: "a", value: Uint8Array.of(0xff) },
      { name: "b", value: null },
      { name: "", value: null },
    ]);
  });

  test("an invalid batch is rejected with a message that names the field", () => {
    const wrong: [unknown, string][] = [
      ["{", "JSON"],
      ["[]", "records"],
      [{ records: [] }, "records"],
      [{ records: {} }, "records"],
      [{ records: [1] }, "records[0]"],
      [{ records: [{}, []] }, "records[1]"],
      [{ records: [{ body: 1 }] }, "records[0].body"],
      [{ records: [{ key: false }] }, "records[0].key"],
      [{ records: [{ body_b64: "/w" }] }, "body_b64"],
      [{ records: [{ body_b64: "/wA" }] }, "body_b64"],
      [{ records: [{ body_b64: "_w==" }] }, "body_b64"],
      [{ records: [{ body_b64: "/w ==" }] }, "body_b64"],
      [{ records: [{ body_b64: "/x==" }] }, "body_b64"],
      [{ records: [{ headers: { t: "ab" } }] }, '[{"name":"t","value":"ab"}]'],
      [{ records: [{ headers: [{ value: "x" }] }] }, "headers[0].name"],
      [{ records: [{ headers: Array(257).fill({ name: "n" }) }] }, "256"],
      ['{"records":[{"body":"\\ud800"}]}', "records[0].body"],
    ];
    for (const [batch, named] of wrong) {
      const error = errorOf(() => decode(batch));
      expect(error.code).toBe("bad_request");
      expect(error.message).toContain(named);
    }
  });

  test.each([
    [{ records: [{ key: "k", value: "important" }] }, '"value"', '"body"'],
    [{ records: [{ body: "a" }, { data: { a: 1 } }] }, "records[1]", '"body"'],
    [{ records: [{ Body: "x", body: null }] }, '"Body"', '"body"'],
    [{ records: [{ bodyBase64: "/w==" }] }, '"bodyBase64"', '"body_b64"'],
    [{ records: [{ body: "x", Key: "k" }] }, '"Key"', '"key"'],
    [{ records: [{ body: "x", key_base64: "/w==" }] }, '"key_base64"', '"key_b64"'],
    [{ records: [{ body: "x", header: [{ name: "n" }] }] }, '"header"', '"headers"'],
    [{ records: [{ body: "x", heders: [{ name: "n" }] }] }, '"heders"', '"headers"'],
    [{ records: [{ body: "x", headers: [{ name: "n", val: "v" }] }] }, '"val"', '"value"'],
    [{ records: [{ body: "x" }], Records: [{ body: "y" }] }, '"Records"', '"records"'],
    [{ records: [{ body: "x" }], key: "k" }, '"key"', 'each element of "records"'],
  ])("%j would drop data, so the error names the right spelling", (batch, wrong, right) => {
    const { code, message } = errorOf(() => decode(batch));
    expect(code).toBe("bad_request");
    expect(message).toContain(wrong);
    expect(message).toContain(right);
  });

  test("null members, tombstones and records read from a page are accepted", () => {
    const records = [
      { body: "a", id: null, headers: [{ name: "n", value: "v", note: null }] },
      { seq: 3, timestamp: 1760000000123, key: "k" },
      { segment: 1, seq: 3, timestamp: 1760000000123, key: "k", body: null, decode_error: "no schema" },
      { key: "k", value: null },
    ];
    expect(decode({ tags: [[1], 2], records, source: "import" }).map(({ body }) => body)).toEqual([bytes("a"), null, null, null]);
  });

  test("a dead letter that was read is accepted", () => {
    const letter = { ref: "q-0-3-1", attempts: 2, error: "failed", deadAt: 1760000000999, seq: 3, timestamp: 1760000000123, body: "a" };
    expect(decode({ records: [letter] })).toHaveLength(1);
  });

  test.each([
    [{ body: "a", id: 7 }, '"id", which would be dropped; a record has'],
    [{ body: "a", seq: 3, timestamp: 1760000000123, device: "d" }, '"device"'],
    [{ body: "a", timestamp: 1760000000123 }, 'its time in "event_time"'],
    [{ body: "a", seq: 17, timestamp: 1709294400 }, '"seq"'],
    [{ body: "a", seq: 17, timestamp: 1709294400000.5 }, '"seq"'],
    [{ body: "a", seq: 17, timestamp: 1709294400000, event_time: "1709294400" }, '"seq"'],
    [{ body: "a", seq: 17, timestamp: 1709294400000, error: "too hot" }, '"error"'],
    [{ body: "a", eventTime: 1760000000123 }, 'its time in "event_time"'],
    [{ body: "a", payload: { id: 7 } }, '"payload"'],
    [{ body: "a", headers: [{ name: "n", value: "v", note: "extra" }] }, '"note"'],
  ])("%j is rejected, because a member would be dropped", (record, message) => {
    expect(errorOf(() => decode({ records: [record] })).message).toContain(message);
  });

  test("a byte order mark is accepted, and the error for UTF-16 names it", () => {
    const text = '\uFEFF{"records":[{"body":"a"}]}';
    expect(decode(text)).toEqual([{ key: null, headers: [], body: bytes("a") }]);
    expect(errorOf(() => decodePicoJsonBatch(Buffer.from(text, "utf16le"))).message).toContain("UTF-16");
  });

  test("a large batch is decoded in many steps, and the last member named records is used", () => {
    const bodies = Array.from({ length: 5000 }, (_, index) => `é],[${index}`);
    const list = JSON.stringify(
      bodies.map((body) => ({ body })),
      null,
      1,
    );
    const text = `{"records":[{"body":"replaced"}],"rec\\u006frds":${list},"other":{"records":[1]}}`;
    expect(decode(text).map(({ body }) => body)).toEqual(bodies.map(bytes));
    expect([...picoJsonBatchSteps(bytes(text))].length).toBeGreaterThan(20);
  });

  test("accepts 10,000 records and rejects 10,001", () => {
    expect(decode({ records: Array(10_000).fill({}) })).toHaveLength(10_000);
    expect(errorOf(() => decode({ records: Array(10_001).fill({}) })).message).toContain("10000");
  });

  test.each([
    ["empty lists", () => `[${"[],".repeat(700_000)}[]]`],
    ["numbers", () => `[${"0,".repeat(700_000)}0]`],
    ["members", () => `{${Array.from({ length: 700_000 }, (_, i) => `"${i}":0`).join(",")}}`],
  ])("a large body of nothing but %s is rejected before it is parsed", (_, make) => {
    using parse = spyOn(JSON, "parse");
    expect(errorOf(() => decode(`{"x":${make()},"records":[{"body":"a"}]}`)).message).toContain("JSON values");
    expect(parse).not.toHaveBeenCalled();
  });

  test("accepts the largest batch with every known member set, and rejects one more value", () => {
    const header = { name: "n", value: null, value_b64: "" };
    const headersOf = (index: number) => Array(Math.floor((BATCH_HEADERS_MAX + index) / BATCH_RECORDS_MAX)).fill(header);
    const record = { seq: 0, timestamp: 0, key: null, key_b64: "", body: null, body_b64: "" };
    const records = Array.from({ length: BATCH_RECORDS_MAX }, (_, index) => ({ ...record, headers: headersOf(index) }));
    const decoded = decode({ records });
    expect(decoded.reduce((count, { headers }) => count + headers.length, 0)).toBe(BATCH_HEADERS_MAX);
    expect(errorOf(() => decode({ records, x: 0 })).message).toContain("JSON values");
  });

  test("headers are counted over all records", () => {
    const batch = (count: number) => decode({ records: Array(count).fill({ headers: Array(256).fill({ name: "" }) }) });
    expect(batch(BATCH_HEADERS_MAX / 256)).toHaveLength(BATCH_HEADERS_MAX / 256);
    expect(errorOf(() => batch(BATCH_HEADERS_MAX / 256 + 1)).message).toContain(String(BATCH_HEADERS_MAX));
  });
});

describe("encoding JSON records", () => {
  const base: StoredRecord = { offset: 7, timestampMs: 1760000000123, key: null, headers: [], body: bytes("hi") };

  test("a plain record has sequence, timestamp and body only", () => {
    expect(encodePicoJsonRecord(base)).toBe('{"seq":7,"timestamp":1760000000123,"body":"hi"}');
  });

  test("encodes non-UTF-8 bytes as base64, and preserves null and a byte order mark", () => {
    expect(JSON.parse(encodePicoJsonRecord({ ...base, body: Uint8Array.of(0xff, 0) }))).toMatchObject({ body_b64: "/wA=" });
    expect(encodePicoJsonRecord({ ...base, body: null })).toEndWith('"body":null}');
    expect(JSON.parse(encodePicoJsonRecord({ ...base, body: bytes("\uFEFFx\u0000\u2028") }))).toMatchObject({
      body: "\uFEFFx\u0000\u2028",
    });
  });

  test("detects non-UTF-8 bytes without a costly decoder exception", () => {
    using decode = spyOn(utf8Decoder, "decode");
    encodePicoJsonRecord({ ...base, key: Uint8Array.of(0x80), body: Uint8Array.of(0xff) });
    encodePicoJsonRecord(base);
    expect(decode.mock.results.map(({ type }) => type)).toEqual(["return"]);
  });

  test("a record round-trips through decoding and encoding", () => {
    const record = {
      key: "k",
      headers: [
        { name: "t", value: "ab" },
        { name: "t", value_b64: "/w==" },
        { name: "n", value: null },
      ],
      body: "x",
    };
    const decoded = decode({ records: [record] })[0];
    if (decoded === undefined) throw new Error("no record");
    expect(JSON.parse(encodePicoJsonRecord({ ...base, ...decoded }))).toEqual({ seq: 7, timestamp: 1760000000123, ...record });
  });
});

function errorOf(run: () => unknown): { code: string; message: string } {
  try {
    run();
  } catch (error) {
    if (isPicoError(error)) return error;
    throw error;
  }
  return { code: "none", message: "" };
}
