import { expect, test } from "bun:test";
import { encodeSseEvent, sseEventChunks, sseFrame } from "../../../../src/api/http/codec/sse-encoder.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

const encode = (payload: string, id: string | null = null) =>
  new TextDecoder().decode(encodeSseEvent(sseFrame("data", id), [new TextEncoder().encode(payload)]));

test("an event has its name, its id and its payload, with no space after the data colon", () => {
  expect(encode('[{"seq":6}]', "7")).toBe('event: data\nid: 7\ndata:[{"seq":6}]\n\n');
  expect(encode("")).toBe("event: data\ndata:\n\n");
});

test("CR, LF and CRLF each start a new data line", () => {
  expect(encode("a\nb\rc\r\nd")).toBe("event: data\ndata:a\ndata:b\ndata:c\ndata:d\n\n");
  expect(encode("a\n\rb\r")).toBe("event: data\ndata:a\ndata:\ndata:b\ndata:\n\n");
});

test("no payload can end its event or forge another", () => {
  for (const attack of ["x\n\nevent: control\ndata: {}\n\n", "x\r\revent: control\rdata: {}\r\r", "x\r\n\r\nevent: control\r\ndata:{}"]) {
    const lines = encode(attack).split("\n");
    expect(lines.filter((line) => line.startsWith("event:"))).toEqual(["event: data"]);
    expect(encode(attack).slice(0, -2)).not.toMatch(/\n\n|\r/);
  }
});

test("a parser gets every line back as it was, leading spaces included", () => {
  const payload = " one\n  two\nthree ";
  const lines = encode(payload)
    .split("\n")
    .filter((line) => line.startsWith("data:"))
    .map((line) => line.slice(5).replace(/^ /, ""));
  expect(lines.join("\n")).toBe(payload);
});

/** A reference encoder that follows the standard line by line. */
function encodeByLines(payload: Uint8Array): string {
  const lines = Buffer.from(payload)
    .toString("latin1")
    .split(/\r\n|\r|\n/);
  return `event: data\n${lines.map((line) => `data:${line.replace(/^ /, "  ")}\n`).join("")}\n`;
}

test("whole and chunked encoding produce the same event, wherever lines end", () => {
  const random = new SeededRandom(7);
  const alphabet = [0x0a, 0x0d, 0x20, 0x3a, 0x61, 0xff, 0x00];
  const lengths = [...Array.from({ length: 300 }, () => random.below(12)), 2700, 2800, 64 * 1024, 200_001, 200_002];
  for (const length of lengths) {
    const payload = Uint8Array.from({ length }, () => random.pick(alphabet));
    const expected = encodeByLines(payload);
    expect(Buffer.from(encodeSseEvent(sseFrame("data", null), [payload])).toString("latin1") === expected).toBe(true);
    const cut = random.below(length + 1);
    const parts = [payload.subarray(0, cut), new Uint8Array(0), payload.subarray(cut)];
    expect(Buffer.from(encodeSseEvent(sseFrame("data", null), parts, "more")).toString("latin1") === `${expected}more`).toBe(true);
    const chunks = sseEventChunks(sseFrame("data", null), parts);
    expect(Array.from(chunks, (chunk) => Buffer.from(chunk).toString("latin1")).join("") === expected).toBe(true);
  }
});

test("a payload of only line breaks is whole at every size around the limit of the shared buffer", () => {
  for (let length = 2700; length < 2760; length++) {
    const payload = new Uint8Array(length).fill(0x0a);
    expect(Buffer.from(encodeSseEvent(sseFrame("data", null), [payload], "more")).toString()).toBe(`${encodeByLines(payload)}more`);
  }
});

test("does not allocate per line", () => {
  const payload = new Uint8Array(4 * MIB).fill(0x0a);
  let views = 0;
  const subarray = payload.subarray.bind(payload);
  Object.defineProperty(payload, "subarray", {
    value: (from: number, to: number) => {
      views += 1;
      return subarray(from, to);
    },
  });
  expect(encodeSseEvent(sseFrame("data", null), [payload]).length).toBe(
    "event: data\ndata:\n\n".length + payload.length * "\ndata:".length,
  );
  expect(views).toBeLessThan(100);
});
