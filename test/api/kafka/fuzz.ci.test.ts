/**
 * Seeded fuzzing of the decoders: each input either decodes or throws `KafkaError`, and the result is bounded by the input or a limit.
 * `PICO_FUZZ_SEEDS=1000` runs more seeds, and `PICO_FUZZ_FROM` names the first.
 */
import { describe, expect, test } from "bun:test";
import { encodeFetchBatch } from "../../../src/api/kafka/records/fetch-batch.ts";
import { decodeConsumerMessage } from "../../../src/api/kafka/wire/consumer-protocol.ts";
import { FrameSplitter } from "../../../src/api/kafka/wire/frame-splitter.ts";
import { decodeRequest } from "../../../src/api/kafka/wire/frames.ts";
import { RECORDS_AT, TIMESTAMP_MS_MAX } from "../../../src/engine/kafka-batch/batch-format.ts";
import { COMPRESSIONS } from "../../../src/engine/kafka-batch/compression.ts";
import type { NewRecord } from "../../../src/engine/records/record.ts";
import { concatBytes } from "../../../src/lib/bytes.ts";
import { KIB } from "../../../src/lib/units.ts";
import { SeededRandom } from "../../support/seeded-random.ts";
import {
  buildBatch,
  compress,
  createTimesOf,
  decodeNow,
  decompressNow,
  editBatch,
  readFetchedRecords,
  storeRecords,
  unpackRecords,
  withPayload,
} from "./support/batches.ts";
import { encodeRequest } from "./support/client-frames.ts";
import { golden, goldenBytes } from "./support/golden.ts";
import { rejectionOf } from "./support/rejection.ts";

const FIRST_SEED = Number(process.env.PICO_FUZZ_FROM ?? 1);
const SEEDS = Array.from({ length: Number(process.env.PICO_FUZZ_SEEDS ?? 2) }, (_, i) => FIRST_SEED + i);
const TIMEOUT_MS = 60_000;
const OUTPUT_BYTES_MAX = 128 * KIB;

/** Values at which lengths and varints tend to go wrong. */
const EDGES = ["00", "01", "7f", "80", "ff", "7fff", "ffff", "7fffffff", "80000000", "ffffffff", "ffffffff0f", "ffffffffffffffffff01"].map(
  (hex) => Uint8Array.fromHex(hex),
);

function mutate(random: SeededRandom, original: Uint8Array): Uint8Array {
  let bytes = original;
  for (let edits = 1 + random.below(3); edits > 0; edits--) {
    // Half of the edits go near the start, where the headers are.
    const at = random.below(random.below(2) === 0 ? Math.min(bytes.length, 64) : bytes.length);
    const inserted = random.pick([random.pick(EDGES), random.bytes(1), random.bytes(random.below(8))]);
    const removed = random.pick([inserted.length, inserted.length, inserted.length, 0, random.below(8), bytes.length]);
    bytes = concatBytes([bytes.subarray(0, at), inserted, bytes.subarray(at + removed)]);
  }
  return bytes;
}

function randomRecords(random: SeededRandom): NewRecord[] {
  const bytes = (): Uint8Array => random.bytes(random.below(random.pick([1, 4, 70, 200])));
  const nullable = (): Uint8Array | null => (random.below(4) === 0 ? null : bytes());
  const header = () => ({ name: random.pick(["", "a", "b", "é", "trace"]), value: nullable() });
  const isPlain = random.below(2) === 0;
  return Array.from({ length: 1 + random.below(random.pick([3, 80])) }, () =>
    isPlain
      ? { key: null, headers: [], body: bytes() }
      : { key: nullable(), headers: Array.from({ length: random.below(3) }, header), body: nullable() },
  );
}

function countValues(value: unknown): number {
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return 1;
  return Object.values(value).reduce((sum: number, member) => sum + countValues(member), 1);
}

/** Runs the check repeatedly. It must accept some inputs and reject others, or the mutations test nothing. */
function expectBothOutcomes(rounds: number, check: () => void): void {
  let accepted = 0;
  for (let round = 0; round < rounds; round++) if (rejectionOf(check) === "NONE") accepted++;
  expect(accepted).toBeGreaterThan(0);
  expect(accepted).toBeLessThan(rounds);
}

const samples = (pattern: RegExp): Uint8Array[] =>
  golden.messages.filter(({ name }) => pattern.test(name)).map(({ hex }) => Uint8Array.fromHex(hex));
const requests = samples(/Request$/);
const consumerMessages = samples(/^Consumer/);

describe.each(SEEDS)("seed %d", (seed) => {
  const fuzz = (name: string, run: (random: SeededRandom) => void): void => test(name, () => run(new SeededRandom(seed)), TIMEOUT_MS);

  fuzz("frames are the same however the bytes are split", (random) => {
    for (let round = 0; round < 200; round++) {
      const frames = Array.from({ length: 5 }, () => random.bytes(random.below(random.pick([2, 300]))));
      const intact = concatBytes(frames.flatMap((frame) => [Uint8Array.of(0, 0, frame.length >> 8, frame.length), frame]));
      const split = (stream: Uint8Array, chunkBytesMax: number) => {
        const splitter = new FrameSplitter(1000);
        const found: Uint8Array[] = [];
        const error = rejectionOf(() => {
          for (let at = 0; at < stream.length; ) {
            const chunk = stream.subarray(at, at + random.below(chunkBytesMax + 1));
            at += chunk.length;
            splitter.push(chunk);
            if (at < stream.length && random.below(3) === 0) continue;
            for (let frame = splitter.next(); frame !== null; frame = splitter.next()) found.push(frame);
            expect(splitter.bufferedBytes).toBeLessThanOrEqual(4 * at);
          }
        });
        return { found, error };
      };
      expect(split(intact, random.pick([3, 50, 500]))).toEqual({ found: frames, error: "NONE" });
      const damaged = mutate(random, intact);
      expect(split(damaged, 20)).toEqual(split(damaged, 2000));
    }
  });

  fuzz("a request that decodes is bounded by its frame, and survives a round trip", (random) => {
    expectBothOutcomes(5000, () => {
      const frame = mutate(random, random.pick(requests));
      const request = decodeRequest(frame);
      if (request.api === null) return;
      expect(countValues(request.body)).toBeLessThan(4 * frame.length);
      expect(decodeRequest(concatBytes(encodeRequest(request, request.clientId, request.body)).subarray(4))).toEqual(request);
    });
  });

  fuzz("subscriptions and assignments", (random) => {
    expectBothOutcomes(1000, () => {
      const bytes = mutate(random, random.pick(consumerMessages));
      const name = random.pick(["ConsumerProtocolSubscription", "ConsumerProtocolAssignment"] as const);
      expect(countValues(decodeConsumerMessage(name, bytes))).toBeLessThan(4 * bytes.length);
    });
  });

  fuzz("valid records survive a produce and a fetch of any range", (random) => {
    for (let round = 0; round < 100; round++) {
      const records = randomRecords(random);
      const timestampsMs = records.map(() => random.pick([-1, random.below(2 ** 41), TIMESTAMP_MS_MAX, -TIMESTAMP_MS_MAX]));
      const batch = decodeNow(buildBatch(records, { compression: random.pick(COMPRESSIONS), timestampsMs }), 12);
      const from = random.below(records.length);
      const to = from + 1 + random.below(records.length - from);
      const slices = storeRecords(batch.records)
        .map((slice) => ({ ...slice, from: Math.max(from, slice.from), to: Math.min(to, slice.to) }))
        .filter((slice) => slice.from < slice.to);
      const fetched = readFetchedRecords(encodeFetchBatch(slices));
      expect(fetched).toEqual(
        records.map((record, offset) => ({ ...record, offset, timestampMs: timestampsMs[offset] ?? 0 })).slice(from, to),
      );
    }
  });

  fuzz("a damaged batch that is accepted can be stored and fetched", (random) => {
    const batches = Array.from({ length: 30 }, () => buildBatch(randomRecords(random)));
    expectBothOutcomes(2000, () => {
      const valid = random.pick(batches);
      const compression = random.pick(["none", "none", "none", ...COMPRESSIONS] as const);
      // The checksum is corrected, so that the damage reaches the checks behind it.
      const damaged =
        random.below(4) === 0
          ? mutate(random, valid)
          : withPayload(valid, compression, compress(compression, mutate(random, valid.subarray(RECORDS_AT))));
      const { records } = decodeNow(damaged.length < RECORDS_AT ? damaged : editBatch(damaged, () => {}), 12);
      const timestampsMs = createTimesOf(records);
      const fetched = readFetchedRecords(encodeFetchBatch(storeRecords(records)));
      expect(fetched).toEqual(
        unpackRecords(records).map((record, offset) => ({ ...record, offset, timestampMs: timestampsMs[offset] ?? 0 })),
      );
    });
  });

  for (const codec of ["gzip", "snappy", "lz4", "zstd"] as const) {
    fuzz(`damaged ${codec} stays within the limit, and leaves the decoder working`, (random) => {
      const valid = goldenBytes(`mixed ${codec}`).subarray(RECORDS_AT);
      const others = Object.keys(golden.compressed).filter((name) => name.startsWith(codec));
      const inputs = [valid, goldenBytes(`plain ${codec}`).subarray(RECORDS_AT), ...others.map(goldenBytes)];
      expectBothOutcomes(500, () => {
        const damaged = mutate(random, random.pick(inputs));
        const output = decompressNow(codec, damaged, OUTPUT_BYTES_MAX);
        expect(output.length).toBeLessThanOrEqual(OUTPUT_BYTES_MAX);
        // Output that depended on the previous call would hold bytes of another client's batch.
        decompressNow(codec, valid, OUTPUT_BYTES_MAX);
        expect(Buffer.compare(decompressNow(codec, damaged, OUTPUT_BYTES_MAX), output)).toBe(0);
      });
      expect(decompressNow(codec, valid, OUTPUT_BYTES_MAX)).toEqual(goldenBytes("mixed none").subarray(RECORDS_AT));
    });
  }
});
