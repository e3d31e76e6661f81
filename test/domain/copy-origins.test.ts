import { describe, expect, test } from "bun:test";
import { copyMatcher, formatOrigins, originsOf, queueTagOf, sourceTagOf } from "../../src/domain/copy-origins.ts";

const SENT = { headers: [], body: Buffer.from("{}") };

function recordWith(headers, body = "{}") {
  return { headers: Object.entries(headers).map(([name, value]) => ({ name, value: Buffer.from(`${value}`) })), body: Buffer.from(body) };
}

function copyOf(sent, source, offset, { segmentId = 0, timestampMs = 500 } = {}) {
  return recordWith({ "pico-origins": formatOrigins(sent, { tag: sourceTagOf(source), segmentId, offset, timestampMs }) });
}

function oldLetter(source, offset, timestampMs = 500) {
  return recordWith({ "pico-dead-queue-id": 7, "pico-dead-source": source, "pico-dead-seq": offset, "pico-dead-timestamp": timestampMs });
}

function matcher(laterSources = []) {
  const ends = [{ segmentId: 0, endOffset: 10, coveredBeforeMs: 100 }];
  const sources = [{ tags: [sourceTagOf("/orders"), queueTagOf('a "b"')], ends }];
  return copyMatcher({ requestedAtMs: 1000, sources, laterTags: laterSources.map(sourceTagOf) });
}

describe("the origins of a copy", () => {
  test("have a stable format", () => {
    expect(copyOf(copyOf(SENT, "/orders", 3), "/orders/dead", 0).headers[0].value.toString()).toBe(
      "33jyw8v638w64-0-3-500 3w56f6wzi2iz-0-0-500",
    );
  });

  test("do not grow in a circle of queues", () => {
    let record = copyOf(SENT, "/orders", 9);
    for (let offset = 10; offset < 100; offset++) record = copyOf(copyOf(record, "/dead", offset), "/orders", offset);
    expect(originsOf(record).origins.map(({ offset }) => offset)).toEqual([9, 10, 99]);
    expect(matcher()(record)).toBe(true);
  });

  test("include the job's own, whatever header its sender has set", () => {
    const forged = Array.from({ length: 100 }, (_, at) => `t${at}-0-0-0`).join(" ");
    for (const value of [forged, `? ${forged}`, "", "nonsense", `${sourceTagOf("/orders")}-0-99-9999`]) {
      expect(matcher()(copyOf(recordWith({ "pico-origins": value }), "/orders", 3))).toBe(true);
    }
    expect(originsOf({ headers: [{ name: "pico-origins", value: Uint8Array.of(0xff) }], body: null }).origins).toEqual([]);
  });
});

describe("the test for copies of erased records", () => {
  test("matches covered jobs through any number of queues", () => {
    expect(matcher()(copyOf(SENT, "/orders", 9))).toBe(true);
    expect(matcher()(copyOf(copyOf(copyOf(SENT, "/orders", 9), "/dead", 50), "/dead/dead", 60))).toBe(true);
  });

  test("spares later sends, other sources and records that are no copies", () => {
    const isCopy = matcher(["/dead"]);
    for (const record of [copyOf(SENT, "/orders", 10), copyOf(SENT, "/refunds", 0), SENT]) {
      expect(isCopy(record)).toBe(false);
      expect(isCopy(copyOf(record, "/dead", 0))).toBe(false);
    }
  });

  test("goes by the time for an earlier stream of the name, and for a segment without an end", () => {
    expect(matcher()(copyOf(SENT, "/orders", 50, { timestampMs: 99 }))).toBe(true);
    expect(matcher()(copyOf(SENT, "/orders", 0, { segmentId: 4, timestampMs: 1000 }))).toBe(true);
    expect(matcher()(copyOf(SENT, "/orders", 0, { segmentId: 4, timestampMs: 1001 }))).toBe(false);
  });

  test("matches the dead letters and finished jobs of release 0.11.0, and copies of them", () => {
    const finished = (queue, offset) => recordWith({}, JSON.stringify({ queue, ref: `abc-0-${offset}-500`, outcome: "succeeded" }));
    for (const record of [oldLetter("/orders", 9), finished('a "b"', 9)]) {
      expect(matcher()(record)).toBe(true);
      expect(matcher()(copyOf(record, "/dead", 0))).toBe(true);
    }
    for (const record of [oldLetter("/orders", 10), finished('a "b"', 10), finished("other", 9)]) expect(matcher()(record)).toBe(false);
  });

  test("matches a dead letter to which release 0.11.0 has passed on the origins of its job, without adding its own", () => {
    const headers = [...copyOf(SENT, "/refunds", 0).headers, ...oldLetter("/orders", 9).headers];
    const letter = { ...SENT, headers };
    expect(originsOf(letter).origins.map(({ tag }) => tag)).toEqual(["/refunds", "/orders"].map(sourceTagOf));
    expect(matcher()(letter)).toBe(true);
    expect(matcher()(copyOf(letter, "/dead", 0))).toBe(true);
  });

  test("matches what release 0.11.0 has made of a dead letter only if its stream gets no other source's", () => {
    for (const record of [oldLetter("/dead", 0), copyOf(oldLetter("/dead", 0), "/dead/dead", 0)]) {
      expect(matcher()(record)).toBe(false);
      expect(matcher(["/dead"])(record)).toBe(true);
    }
    expect(matcher(["/dead"])(oldLetter("/dead", 0, 1001))).toBe(false);
  });
});
