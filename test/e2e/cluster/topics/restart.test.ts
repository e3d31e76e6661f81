/** Topics on one real node with the default storage, across graceful restarts and `kill -9`. */
import { describe, expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { HttpConnection, type HttpRequest } from "../http-connection.ts";
import { TestNode } from "../test-node.ts";
import { appendRequest } from "./topic-requests.ts";
import { WrittenTopic } from "./written-topic.ts";

setDefaultTimeout(180_000);

/** Enough for a close or delete to be still in progress when the signal arrives. */
const MANY_PARTITIONS = 1024;
const CLOSE: HttpRequest = { method: "POST", path: "/orders", headers: { "pico-closed": "true" } };

async function hasSegments(node: TestNode): Promise<boolean> {
  return !/^pico_topic_segments\{.*state="active".*\} 0$/m.test((await node.admin("/metrics")).body.toString());
}

describe.each(["SIGTERM", "SIGKILL"] as const)("after %s and a restart", (signal) => {
  async function restart(node: TestNode): Promise<void> {
    if (signal === "SIGTERM") expect(await node.process.stop()).toBe(0);
    await node.restart();
  }

  test("a reshaped topic keeps its records, positions and producers, and can be reshaped, closed and deleted", async () => {
    await using node = await TestNode.create();
    await node.start();
    using topic = new WrittenTopic([node.ports.pico], "/orders");
    await topic.create({ "pico-segments": "1..8" });
    await topic.writeWithReshapes();
    const { position } = await topic.read(null, "seq=now");

    // Each change is the first request after a restart, so no earlier request has acquired the segments for it.
    await restart(node);
    await topic.reshape({ merge: [3, 5] });
    expect(await topic.activeIds()).toEqual([6]);
    await restart(node);
    await topic.retryLastWrite();
    expect((await topic.read(position, "count=1000")).records).toEqual([]);
    await topic.write();
    await restart(node);
    await topic.send(CLOSE, 200);
    expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);
    await restart(node);
    await topic.send({ method: "DELETE", path: topic.name }, 204);
    expect(await hasSegments(node)).toBe(false);
  });

  test("a close and a delete that had begun complete without another request", async () => {
    await using node = await TestNode.create();
    await node.start();
    using topic = new WrittenTopic([node.ports.pico], "/orders");
    const interrupt = async (request: HttpRequest, hasBegun: () => Promise<boolean>) => {
      const connection = new HttpConnection(node.ports.pico);
      const response = connection.request(request);
      await eventually(`the ${request.method} has begun`, hasBegun);
      // A graceful stop would wait for the request.
      connection.close();
      await response;
      await restart(node);
    };
    const head = (query: string) => node.send({ method: "HEAD", path: topic.name + query });
    await topic.create({ "pico-partitions": String(MANY_PARTITIONS) });
    await topic.write();

    await interrupt(CLOSE, async () => (await head("?partition=0")).headers.has("pico-closed"));
    await eventually("the topic is closed", async () => (await topic.layout()).closed, 120_000);
    await topic.send(appendRequest(topic.name, topic.nextBatch()), 409);
    expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);

    await interrupt({ method: "DELETE", path: topic.name }, async () => (await head("")).status === 404);
    await eventually("the partitions are removed", async () => !(await hasSegments(node)), 120_000);
    await topic.create({ "pico-segments": "2" });
    expect((await topic.read(null, "count=1")).records).toEqual([]);
  });
});
