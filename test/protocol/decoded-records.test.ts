/** Decoded, a body of small records takes a hundred times its size, and only the body counts against the memory budget. */
import { describe, expect, test } from "bun:test";
import { CountedStreams, StreamStats } from "../../src/streams/service/metered-streams.ts";
import type { AppendRequest, CreateRequest } from "../../src/streams/stream-service.ts";
import { eventually } from "../e2e/cluster/eventually.ts";
import { gate } from "../support/gated-wal.ts";
import { listenTo } from "../support/test-listener.ts";
import { TestNode } from "../support/test-node.ts";

/** Holds a weak reference to the records of each request. */
class WatchedStreams extends CountedStreams {
  readonly records: WeakRef<object>[] = [];

  override append(request: AppendRequest) {
    this.records.push(new WeakRef(request.records));
    return super.append(request);
  }

  override create(request: CreateRequest) {
    this.records.push(new WeakRef(request.records));
    return super.create(request);
  }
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
    const streams = new WatchedStreams(node.streams, node.clock, new StreamStats());
    const listeners = listenTo(streams);
    gated().hold();
    const responses = names.map((name) => fetch(listeners[protocol] + name, { method, headers: { "content-type": type }, body }));
    const areCollected = async () => {
      Bun.gc(true);
      return streams.records.length === names.length && streams.records.filter((records) => records.deref() !== undefined).length <= 1;
    };
    await eventually("all records except those of the last call are garbage collected", areCollected, 4000);
    gated().release();
    for (const response of responses) expect((await response).ok).toBeTrue();
    for (const name of names) expect(await node.bodies(name)).toEqual(["1", "2"]);
    await listeners.stop();
  });
});
