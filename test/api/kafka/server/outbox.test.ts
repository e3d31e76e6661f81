import { expect, test } from "bun:test";
import { Outbox } from "../../../../src/api/kafka/server/outbox.ts";
import { BufferPool } from "../../../../src/lib/buffer-pool.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";

test("connections that take turns with partial writes each get their own bytes, in order", () => {
  const random = new SeededRandom(1);
  const connections = [1, 2].map(() => {
    const received: Uint8Array[] = [];
    const write = (bytes: Uint8Array): number => {
      const accepted = bytes.slice(0, random.below(300_000));
      received.push(accepted);
      return accepted.length;
    };
    const outbox = new Outbox({ write }, { reserveRegardless: () => null });
    const chunks = Array.from({ length: 60 }, () => random.bytes(random.pick([1, 500, 16_000, 60_000, 70_000])));
    outbox.add(chunks);
    return { outbox, chunks, received };
  });
  while (connections.some(({ outbox }) => !outbox.isEmpty)) {
    for (const { outbox } of connections) {
      outbox.unblock();
      outbox.flush();
    }
  }
  for (const { chunks, received } of connections) expect(concatBytes(received)).toEqual(concatBytes(chunks));
});

function pooledResponse(write) {
  const pool = new BufferPool(MIB, { fillsReleased: true });
  const loan = pool.openLoan();
  const outbox = new Outbox({ write }, { reserveRegardless: () => null });
  outbox.add([loan.take(128 * KIB).fill(1)], [loan]);
  return { pool, outbox };
}

test("pooled memory is released only after the socket has accepted its last byte", () => {
  const received = [];
  const { pool, outbox } = pooledResponse((bytes) => {
    received.push(bytes.slice(0, 128 * KIB - 1));
    return received.at(-1).length;
  });
  outbox.flush();
  expect(pool.spareBytes).toBe(0);
  outbox.unblock();
  outbox.flush();
  expect(pool.spareBytes).toBe(128 * KIB);
  expect(concatBytes(received)).toEqual(new Uint8Array(128 * KIB).fill(1));
});

test("pooled memory is not reused if a write closes the socket", () => {
  const { pool, outbox } = pooledResponse((bytes) => {
    outbox.clear();
    return bytes.length;
  });
  outbox.flush();
  outbox.add([Uint8Array.of(1)]);
  outbox.flush();
  expect(pool.spareBytes).toBe(0);
});
