import { expect, test } from "bun:test";
import { Outbox } from "../../../../src/api/kafka/server/outbox.ts";
import { concatBytes } from "../../../../src/lib/bytes.ts";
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
