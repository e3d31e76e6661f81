/** The bytes that Kafka's Java client wrote. `scripts/kafka/generate-golden.ts` regenerates them. */
import { readFileSync } from "node:fs";
import { join } from "node:path";
import type { NewRecord } from "../../../../src/engine/records/record.ts";
import { EMPTY_BYTES, utf8Encoder } from "../../../../src/lib/bytes.ts";
import { TIMESTAMP_MS, textRecord } from "./batches.ts";

export interface GoldenMessage {
  readonly name: string;
  readonly version: number;
  /** `full` sets every field, `nulls` has null where it is allowed and no tagged fields, and `defaults` sets nothing. */
  readonly variant: "full" | "nulls" | "defaults";
  /** The frame without its size. The correlation id is 7. */
  readonly hex: string;
  readonly value: object;
}

interface Golden {
  readonly messages: readonly GoldenMessage[];
  readonly errors: Readonly<Record<string, number>>;
  readonly batches: Readonly<Record<string, string>>;
  /** Other encodings of `GOLDEN_TEXT`. */
  readonly compressed: Readonly<Record<string, string>>;
}

function revive(_: string, value: unknown): unknown {
  if (typeof value !== "string") return value;
  if (value.startsWith("hex:")) return Uint8Array.fromHex(value.slice(4));
  if (!value.startsWith("int64:")) return value;
  const digits = value.slice(6);
  return Number.isSafeInteger(Number(digits)) ? Number(digits) : BigInt(digits);
}

const file = readFileSync(join(import.meta.dir, "../golden/java-client.json.zst"));
export const golden = JSON.parse(Bun.zstdDecompressSync(file).toString(), revive) as Golden;

export function goldenBytes(name: string): Uint8Array {
  const hex = golden.batches[name] ?? golden.compressed[name];
  if (hex === undefined) throw new Error(`there are no golden bytes named ${name}`);
  return Uint8Array.fromHex(hex);
}

export const GOLDEN_TEXT = utf8Encoder.encode(Array.from({ length: 7000 }, (_, i) => `event ${i % 97}, `).join(""));

const headers = [
  { name: "a", value: Uint8Array.of(0, 255) },
  { name: "a", value: null },
  { name: "é", value: EMPTY_BYTES },
  { name: "", value: utf8Encoder.encode("x".repeat(200)) },
];

/** The content of the batches `mixed CODEC` and `plain CODEC`. */
export const GOLDEN_RECORDS: Readonly<Record<"mixed" | "plain", { records: NewRecord[]; timestampsMs: number[] }>> = {
  mixed: {
    records: [
      { ...textRecord("value", "key"), headers },
      { key: null, headers: [], body: null },
      textRecord("", ""),
      { key: utf8Encoder.encode("k".repeat(100)), headers, body: null },
      { key: null, headers: [], body: GOLDEN_TEXT },
    ],
    timestampsMs: [TIMESTAMP_MS, TIMESTAMP_MS - 5, TIMESTAMP_MS + 10_000_000_000, 0, -1],
  },
  plain: {
    records: Array.from({ length: 300 }, (_, i) => textRecord("v".repeat(i))),
    timestampsMs: Array.from({ length: 300 }, (_, i) => TIMESTAMP_MS + i),
  },
};
