/** Topics whose segments are spread over three real nodes, in both routing modes. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { HttpConnection } from "../http-connection.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { describe } from "../stream-requests.ts";
import { appendRequest, settingsRequest } from "./topic-requests.ts";
import { WrittenTopic } from "./written-topic.ts";

setDefaultTimeout(180_000);

const NODES = [1, 2, 3];

/** A node places segments only on nodes whose heartbeats it has seen. */
async function createSpread(topic: WrittenTopic): Promise<void> {
  await eventually("a new topic has a segment on each node", async () => {
    await topic.send({ method: "DELETE", path: topic.name }, 204, 404);
    await topic.create({ "pico-segments": "3..8" });
    return new Set((await topic.layout()).segments.map(({ owner }) => owner)).size === NODES.length;
  });
}

describeOnPostgres("a topic on three nodes", (server) => {
  describeOnMinio("and a bucket", (minio) => {
    async function start(routing: "redirect" | "proxy"): Promise<PostgresCluster> {
      const metadata = server().url(await server().makeDatabase());
      return PostgresCluster.start({ metadata, storage: minio().uri(`/${routing}`), flagsOf: () => ["--routing", routing] });
    }

    test("with --routing proxy, every node serves appends, segment reads and reshapes without a redirect", async () => {
      await using cluster = await start("proxy");
      using topic = new WrittenTopic(cluster.portsFrom(1), "/orders");
      await createSpread(topic);
      await topic.write();
      expect((await topic.layout()).segments.map(({ address }) => address)).toEqual([null, null, null]);
      await topic.send(settingsRequest(topic.name, { minSegments: 1 }), 200);
      await topic.reshape({ merge: [0, 1] });
      for (const node of cluster.nodes) {
        for (const records of [[topic.ledger.next("single")], topic.nextBatch()]) {
          expect(describe(await node.send(appendRequest(topic.name, records)))).toStartWith("200");
          topic.ledger.acknowledge(records);
        }
        const sealed = await node.send({ method: "GET", path: `${topic.name}?segment=1` });
        expect([sealed.status, sealed.headers.get("pico-closed"), sealed.headers.get("pico-next-segments")]).toEqual([200, "true", "3"]);
        for (const id of [2, 3]) expect((await node.readDurableStream(`${topic.name}?segment=${id}&offset=-1`)).status).toBe(200);
        expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);
        topic.switchNode();
      }
    });

    test("during a rolling restart, a batch without a producer is stored whole or gets 503", async () => {
      await using cluster = await start("redirect");
      using topic = new WrittenTopic(cluster.portsFrom(1), "/orders");
      await createSpread(topic);
      const failures: string[] = [];
      const restarts = new AbortController();
      const writers = cluster.nodes.map(async ({ ports }, at) => {
        const connection = new HttpConnection(ports.pico);
        while (!restarts.signal.aborted) {
          const records = Array.from({ length: 32 }, (_, key) => topic.ledger.next(`${at}/${key}`));
          const request = appendRequest(topic.name, records);
          let response = await connection.request(request);
          // There is no response while the node is down. A batch that was stored anyway would be read twice below.
          while (response === null || response.status === 503 || response.status === 307) {
            if (restarts.signal.aborted) return connection.close();
            await Bun.sleep(20);
            response = await connection.request(request);
          }
          if (response.status === 200) topic.ledger.acknowledge(records);
          else failures.push(describe(response));
        }
        connection.close();
      });
      try {
        for (const nodeId of NODES) {
          const before = topic.ledger.acknowledgedCount;
          await eventually("batches are acknowledged", async () => topic.ledger.acknowledgedCount > before);
          expect(await cluster.node(nodeId).process.stop()).toBe(0);
          await cluster.spawn(nodeId).ready();
        }
      } finally {
        restarts.abort();
        await Promise.all(writers);
      }
      expect(failures.slice(0, 3)).toEqual([]);
      expect(await topic.verify(topic.ledger)).toBe(topic.ledger.acknowledgedCount);
    });
  });
});
