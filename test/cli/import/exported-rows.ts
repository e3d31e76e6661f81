/** Rows as an export writes them, for tests that rearrange them. */
import { HASH_SPACE, hashKey } from "../../../src/domain/key-hash.ts";

export const START_MS = Date.UTC(2030, 0, 31);

export function exportedRow(segment: number, seq: number, atMs: number, key: string | null, value: string) {
  return { segment, seq, timestamp: new Date(START_MS + atMs), key, key_binary: null, headers: [], value, value_binary: null };
}

export const linesOf = (rows: readonly object[]) => rows.map((row) => `${JSON.stringify(row)}\n`).join("");

/** The same order in every run. */
export const shuffled = <Row>(rows: readonly Row[]): Row[] =>
  rows
    .map((row, at) => ({ row, rank: Bun.hash.crc32(`${at}`) }))
    .sort((left, right) => left.rank - right.rank)
    .map(({ row }) => row);

export const librdkafkaPartition = (key: string, count: number) => Bun.hash.crc32(key) % count;
export const rangeOf = (key: string, count: number) => Math.floor((hashKey(Buffer.from(key)) * count) / HASH_SPACE);

/** Row n has the body n. Ten rows share a millisecond, as those of a batch do. */
export function rowsOf(count: number, keyCount: number, segmentOf: (key: string, n: number) => number) {
  const tails = new Map<number, number>();
  return Array.from({ length: count }, (_, n) => {
    const key = `device-${n % keyCount}`;
    const segment = segmentOf(key, n);
    const seq = tails.get(segment) ?? 0;
    tails.set(segment, seq + 1);
    return exportedRow(segment, seq, Math.floor(n / 10), key, String(n));
  });
}
