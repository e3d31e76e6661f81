/** Fetch behind a listener on the manual clock, with a stream that is only pretended. */
import { expect, test } from "bun:test";
import { dataHandlers } from "../../../../src/api/kafka/data/handlers.ts";
import type { KafkaContext } from "../../../../src/api/kafka/handler.ts";
import { MIB } from "../../../../src/lib/limits.ts";
import { ResponseBudget } from "../../../../src/lib/response-budget.ts";
import { quiet } from "../../../support/manual-clock.ts";
import { fakeListener, frameOf } from "../server/fake-listener.ts";

/** The stream has one record of 200 MiB. Its encoding waits in `turns`. */
function startListener() {
  const info = { name: "/t", streamId: 1, startOffset: 0, nextOffset: 1, isClosed: false };
  const turns: PromiseWithResolvers<void>[] = [];
  const { connect, clock } = fakeListener({ Fetch: (request, call) => dataHandlers(context).Fetch?.(request, call) ?? null });
  const context = {
    clock,
    log: { error: () => {} },
    responses: new ResponseBudget({ pendingRequests: 1 }),
    partitions: { resolve: () => info, confirmOwnership: () => null },
    streams: {
      head: () => info,
      read: () => ({ info, from: 0, next: 1, slices: [], sizeBytes: 200 * MIB }),
      park: () => true,
      unpark: () => {},
    },
    work: { run: () => turns[turns.push(Promise.withResolvers()) - 1]?.promise },
  } as unknown as KafkaContext;
  const fetchFrom = async (fetchOffset: number) => {
    const socket = connect();
    const topics = [{ topic: "t", partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: MIB }] }];
    socket.receive(frameOf("Fetch", 12, 1, { topics, minBytes: 1, maxBytes: MIB, maxWaitMs: 2 ** 31 - 1 }));
    await quiet();
    return socket;
  };
  return { clock, turns, fetchFrom };
}

test("a waiting fetch responds after a minute at most", async () => {
  const { clock, fetchFrom } = startListener();
  const socket = await fetchFrom(1);
  await clock.advance(59_000);
  expect(socket.correlationIds).toEqual([]);
  await clock.advance(1000);
  expect(socket.correlationIds).toEqual([1]);
});

test("a large record is reserved before it is encoded, and released if that fails", async () => {
  const { turns, fetchFrom } = startListener();
  const [first, second] = [await fetchFrom(0), await fetchFrom(0)];
  expect([turns.length, first.correlationIds, second.correlationIds]).toEqual([1, [], [1]]);
  turns[0]?.reject(new Error("failed"));
  await quiet();
  await fetchFrom(0);
  expect(turns).toHaveLength(2);
});
