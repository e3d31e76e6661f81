/** Decoded, a body of small records takes a hundred times its size, and only the body counts against the memory budget. */

import { describe, expect, test } from "bun:test";
import { Streams } from "../../../src/services/streams/service/streams.ts";
import { eventually } from "../../support/eventually.ts";
import { gate } from "../../support/gated-wal.ts";
import { listenTo } from "../../support/test-listener.ts";
import { TestNode } from "../../support/test-node.ts";

/** Returns weak references to the records of each request. */
function watchRecords(streams: Streams) {
  const records: WeakRef<object>[] = [];
  const { append, create } = Streams.prototype;
  streams.append = (request) => {
    records.push(new WeakRef(request.records));
    return append.call(streams, request);
  };
  streams.create = (request) => {
    records.push(new WeakRef(request.records));
    return create.call(streams, request);
  };
  return records;
}

const LISTENERS = [
  ["pico", "application/vnd.picomq.batch+json", JSON.stringify({ records: [{ body: "1" }, { body: "2" }] })],
  ["durableStreams", "application/json", "[1,2]"],
] as const;

describe.each(LISTENERS)("%s: decoded records are garbage collected while the WAL write is pending", (protocol, type, body) => {
  test.each(["POST", "PUT"])("%s", async (method) => {
    const { wal, gated } = gate();
    const node = await new TestNode({ wal }).start(1);
    const names = Array.from({ length: 10 }, (_, at) => `/${at}`);
    if (method === "POST") for (const name of names) await node.create(name, { contentType: "application/json" });
    const watched = watchRecords(node.streams);
    const listeners = listenTo(node.streams);
    gated().hold();
    const responses = names.map((name) => fetch(listeners[protocol] + name, { method, headers: { "content-type": type }, body }));
    const areCollected = async () => {
      Bun.gc(true);
      return watched.length === names.length && watched.filter((records) => records.deref() !== undefined).length <= 1;
    };
    await eventually("all records except those of the last call are garbage collected", areCollected, 4000);
    gated().release();
    for (const response of responses) expect((await response).ok).toBeTrue();
    for (const name of names) expect(await node.bodies(name)).toEqual(["1", "2"]);
    await listeners.stop();
  });
});
