import { expect, test } from "bun:test";
import { serveUnlessTimeIsLost } from "../../../../src/api/http/pico/older-nodes.ts";
import { utf8Encoder } from "../../../../src/lib/bytes.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { PICO_JSON_BATCH_TYPE } from "../../../../src/wire/header-names.ts";

test("a batch is decoded under a permit, which is released before the request is routed", async () => {
  const events: string[] = [];
  const body = utf8Encoder.encode(JSON.stringify({ records: [{ body: "a".repeat(1000), event_time: 1709294400000 }] }));
  const acquire = () => {
    events.push("acquire");
    return { release: () => events.push("release") };
  };
  const context = {
    bodies: { read: () => body },
    queues: { messageHeaders: () => [] },
    eventTimes: { isSupported: () => false, requireSupport: () => events.push("decoded") },
  };
  const exchange = {
    method: "POST",
    rawPath: "/orders",
    headers: { "content-type": PICO_JSON_BATCH_TYPE },
    request: new Request("http://127.0.0.1/orders"),
    forwarded: null,
    permits: { work: { acquire }, weightBytesMax: MIB },
  };
  await serveUnlessTimeIsLost(context as never, exchange as never, () => {
    events.push("serve");
    return new Response();
  });
  expect(events).toEqual(["acquire", "decoded", "release", "serve"]);
});
