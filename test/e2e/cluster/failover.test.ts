/** Three real nodes on a real Postgres and a real bucket: one is killed, one stands still, one is cut off, the database goes away. */
import { afterAll, expect, test } from "bun:test";
import type { PostgresServer } from "../../../scripts/postgres.ts";
import type { ClusterResponse } from "../../../src/admin/schemas/cluster.ts";
import { startLatencyProxy } from "../../sql/postgres/wire.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { ClusterClient, ClusterProducer } from "./cluster-client.ts";
import { eventually } from "./eventually.ts";
import { HttpConnection } from "./http-connection.ts";
import { PostgresCluster } from "./postgres-cluster.ts";

const TEST_MS = 180_000;
const FAILOVER_MS_MAX = 10_000;
const STREAMS = 12;
const TEXT = { "content-type": "text/plain" };

const figures: string[] = [];
afterAll(() => {
  for (const line of figures) console.log(line);
});

describeOnPostgres("a cluster on Postgres", (server: () => PostgresServer) => {
  describeOnMinio("and a bucket", (minio) => {
    const start = async (path: string) =>
      PostgresCluster.start({ metadata: server().url(await server().makeDatabase()), storage: minio().uri(path) });

    /** Streams of the node, a producer on each; asked through the others too. */
    async function load(cluster: PostgresCluster, ownerId: number): Promise<ClusterProducer[]> {
      const producers: ClusterProducer[] = [];
      for (let stream = 0; stream < STREAMS; stream++) {
        const name = `/s${stream}`;
        await cluster.node(ownerId).create(name);
        producers.push(new ClusterProducer(cluster.portsFrom(1 + (stream % 3)), name));
      }
      return producers;
    }

    /** Every stream holds what was acknowledged, once and in order, and nothing else. */
    async function verify(cluster: PostgresCluster, producers: readonly ClusterProducer[]): Promise<void> {
      const client = new ClusterClient(cluster.portsFrom(3));
      for (const { stream, acknowledged } of producers) {
        const answer = await client.ask({ method: "GET", path: `${stream}?format=raw&bytes=4000000` });
        expect([stream, answer.status, answer.body.toString()]).toEqual([stream, 200, acknowledged.join("")]);
      }
      client.close();
    }

    test(
      "an owner is killed under appends: all that was acknowledged is there once and in order, and goes on, within ten seconds",
      async () => {
        await using cluster = await start("/killed");
        const producers = await load(cluster, 2);
        await Bun.sleep(2000);
        for (const producer of producers) producer.worstMs = 0;
        await cluster.node(2).process.kill();
        await Bun.sleep(FAILOVER_MS_MAX + 3000);
        await Promise.all(producers.map((producer) => producer.stop()));
        const worst = producers.map(({ worstMs }) => worstMs).sort((left, right) => left - right);
        figures.push(
          `an owner of ${STREAMS} streams was killed: the next acknowledgement came after ${Math.round(worst[STREAMS / 2] ?? 0)} ms (median), ${Math.round(worst.at(-1) ?? 0)} ms (worst)`,
        );
        expect(worst.at(-1)).toBeLessThan(FAILOVER_MS_MAX);
        await verify(cluster, producers);
        expect(cluster.node(1).process.lastWords()).toContain("recovered a fenced node");
        const { failovers } = JSON.parse(String((await cluster.node(3).admin("/admin/cluster")).body)) as typeof ClusterResponse.static;
        expect(failovers).toMatchObject([{ nodeId: 2, streamCount: STREAMS, recoveredAtMs: expect.any(Number), heirNode: 1 }]);
      },
      TEST_MS,
    );

    test(
      "an owner stands still for twenty seconds: others go on, and when it wakes it answers nothing and ends",
      async () => {
        await using cluster = await start("/stopped");
        const producers = await load(cluster, 2);
        const late: string[] = [];
        let isTaken = false;
        let isOver = false;
        // Who asks the owner alone, and so has requests in its hands when it stops.
        const ask = async (_: unknown, at: number) => {
          const connection = new HttpConnection(cluster.node(2).ports.pico);
          const path = `/s${at % STREAMS}`;
          while (!isOver) {
            const request = at % 2 === 0 ? ({ method: "GET", path: `${path}?seq=now` } as const) : ({ method: "HEAD", path } as const);
            // A stop between the last look and the write holds back an answer that was true when it was asked for.
            const isAskedLate = isTaken;
            const answer = await connection.request(request);
            if (answer === null) break;
            if (isAskedLate && answer.status < 300) late.push(`${request.method} ${request.path}: ${answer.status}`);
          }
          connection.close();
        };
        const asking = Array.from({ length: 16 }, ask);
        await Bun.sleep(2000);
        cluster.node(2).process.signal("SIGSTOP");
        await Bun.sleep(19_000);
        isTaken = true;
        // These wait in its sockets, and are among the first that it finds when it wakes.
        asking.push(...Array.from({ length: 16 }, ask));
        await Bun.sleep(1000);
        cluster.node(2).process.signal("SIGCONT");
        expect(await cluster.node(2).process.exited).toEqual({ exitCode: 1, signal: null });
        expect(cluster.node(2).process.lastWords()).toMatch(/fenced/);
        isOver = true;
        await Promise.all(asking);
        expect(late).toEqual([]);
        await Promise.all(producers.map((producer) => producer.stop()));
        const worstMs = Math.max(...producers.map((producer) => producer.worstMs));
        figures.push(`an owner stood still: the next acknowledgement came after ${Math.round(worstMs)} ms (worst)`);
        expect(worstMs).toBeLessThan(FAILOVER_MS_MAX);
        await verify(cluster, producers);
      },
      TEST_MS,
    );

    test(
      "a busy owner loses its way to the database and keeps the bucket: it is stopped under appends, and others go on",
      async () => {
        const metadata = server().url(await server().makeDatabase());
        const wire = await startLatencyProxy(server().port, 0);
        const flagsOf = (nodeId: number) => (nodeId === 2 ? ["--meta-url", metadata.replace(`:${server().port}/`, `:${wire.port}/`)] : []);
        await using cluster = await PostgresCluster.start({ metadata, storage: minio().uri("/cut"), flagsOf });
        const producers = await load(cluster, 2);
        await Bun.sleep(2000);
        wire.close();
        const cutMs = performance.now();
        await eventually("the owner has stopped", async () => cluster.node(2).process.hasExited);
        expect(cluster.node(2).process.lastWords()).toMatch(/fenced/);
        const stoppedMs = performance.now();
        await Promise.all(producers.map((producer) => producer.acknowledgedSince(stoppedMs)));
        figures.push(`a busy owner lost the database: other nodes took its appends after ${Math.round(performance.now() - cutMs)} ms`);
        await Promise.all(producers.map((producer) => producer.stop()));
        await verify(cluster, producers);
      },
      TEST_MS,
    );

    test(
      "the database goes away for ten seconds and comes back: nobody is fenced, reads and appends go on all the time",
      async () => {
        await using cluster = await start("/database");
        const producers = await load(cluster, 2);
        await Bun.sleep(2000);
        for (const producer of producers) producer.worstMs = 0;
        const reading = new HttpConnection(cluster.node(2).ports.pico);
        await server().halt("SIGINT");
        try {
          for (const startedMs = performance.now(); performance.now() - startedMs < 10_000; ) {
            const answer = await reading.request({ method: "GET", path: "/s0?format=raw&count=1" });
            expect(answer?.status).toBe(200);
            await Bun.sleep(100);
          }
        } finally {
          await server().resume();
        }
        reading.close();
        const client = new ClusterClient(cluster.portsFrom(3));
        await eventually("a stream is created", async () => {
          const { status } = await client.ask({ method: "PUT", path: "/after", headers: TEXT });
          return status === 201 || status === 200;
        });
        client.close();
        await Bun.sleep(8000);
        await Promise.all(producers.map((producer) => producer.stop()));
        figures.push(
          `the database was away: the slowest acknowledgement took ${Math.round(Math.max(...producers.map(({ worstMs }) => worstMs)))} ms`,
        );
        for (const { process } of cluster.nodes) {
          expect(process.hasExited).toBe(false);
          expect(process.lastWords()).not.toContain("fenced");
        }
        await verify(cluster, producers);
        for (const node of cluster.nodes) expect(await node.process.stop()).toBe(0);
      },
      TEST_MS,
    );
  });
});
