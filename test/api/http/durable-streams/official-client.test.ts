/** Tests how the official Durable Streams client handles responses that the protocol leaves unspecified. */
import { afterEach, expect, test } from "bun:test";
import { DurableStream, IdempotentProducer } from "@durable-streams/client";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { TestNode } from "../../../support/test-node.ts";

let listeners: TestListeners | null = null;

afterEach(async () => {
  await listeners?.stop();
  listeners = null;
});

test("a producer gets one error and stops if another client has closed the stream", async () => {
  const node = await new TestNode().start(1);
  listeners = listenTo(node.streams);
  const url = `${listeners.durableStreams}/s`;
  const stream = await DurableStream.create({ url, contentType: "text/plain" });
  let requests = 0;
  const errors: unknown[] = [];
  const counted = Object.assign(
    (...args: Parameters<typeof fetch>) => {
      requests += 1;
      return fetch(...args);
    },
    { preconnect: fetch.preconnect },
  );
  const producer = new IdempotentProducer(stream, "p", { fetch: counted, lingerMs: 0, onError: (error) => errors.push(error) });
  producer.append("a");
  await producer.flush();
  await stream.close();
  producer.append("b");
  await producer.flush().catch(() => undefined);
  expect([requests, errors.length]).toEqual([2, 1]);
});
