/** Identical replicas with `--node-id auto`, as real processes on Postgres and a bucket. */
import { expect, test } from "bun:test";
import type { PostgresServer } from "../../../../scripts/postgres.ts";
import type { NodesResponse } from "../../../../src/node/admin/schemas/cluster.ts";
import { AUTOMATIC_NODE_ID_MIN as FIRST } from "../../../../src/node/config/node-id.ts";
import { eventually } from "../../../support/eventually.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { ClusterClient } from "../cluster-client.ts";
import type { HttpRequest, HttpResponse } from "../http-connection.ts";
import { TestNode } from "../test-node.ts";

const TEST_MS = 600_000;
const WAIT_MS = 120_000;
/** Long enough that a busy machine does not get a healthy replica fenced. */
const FAILOVER_TIMEOUT_MS = 15_000;
const TEXT = { "content-type": "text/plain" };

/** Runs replicas with the same settings, apart from their ports. */
class Replicas implements AsyncDisposable {
  readonly #all: TestNode[] = [];
  readonly running: TestNode[] = [];

  constructor(private readonly environment: Readonly<Record<string, string>>) {}

  /** Starts the replicas at the same moment. Rejects if one exits instead of becoming ready. */
  async add(count: number): Promise<void> {
    const nodes = await Promise.all(Array.from({ length: count }, () => TestNode.create(undefined, this.environment)));
    this.#all.push(...nodes);
    this.running.push(...nodes);
    await Promise.all(nodes.map((node) => node.spawn().ready(WAIT_MS)));
  }

  async kill(count: number): Promise<void> {
    await Promise.all(this.running.splice(0, count).map((node) => node.process.kill()));
  }

  /** Sends the request to `first`, following redirects and retrying on the other replicas. */
  request(first: TestNode, request: HttpRequest): Promise<HttpResponse> {
    const client = new ClusterClient([first, ...this.running.filter((node) => node !== first)].map(({ ports }) => ports.pico));
    return client.request({ ...request, timeoutMs: WAIT_MS }, WAIT_MS).finally(() => client.close());
  }

  /** Waits until every replica lists exactly the running replicas, and returns their ids. */
  async settle(): Promise<number[]> {
    const expected = this.running.map(({ ports }) => `live http://127.0.0.1:${ports.pico}`).sort();
    let ids: number[] = [];
    const listsRunning = async (node: TestNode) => {
      const { nodes } = JSON.parse(String((await node.admin("/admin/nodes")).body)) as typeof NodesResponse.static;
      ids = nodes.map(({ nodeId }) => nodeId);
      return Bun.deepEquals(nodes.map(({ state, advertisedAddress }) => `${state} ${advertisedAddress}`).sort(), expected);
    };
    for (const node of this.running) await eventually("only the running replicas are listed", () => listsRunning(node), WAIT_MS);
    return ids;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.#all) await node[Symbol.asyncDispose]();
  }
}

describeOnPostgres("automatic node ids on Postgres", (server: () => PostgresServer) => {
  describeOnMinio("and a bucket", (minio) => {
    test(
      "identical replicas form a cluster, and replacing killed ones loses no record and leaves no dead node listed",
      async () => {
        await using replicas = new Replicas({
          PICO_NODE_ID: "auto",
          PICO_META_URL: server().url(await server().makeDatabase()),
          PICO_STORAGE: minio().uri("/replicas"),
          PICO_FAILOVER_TIMEOUT_MS: String(FAILOVER_TIMEOUT_MS),
        });
        const acknowledged = new Map<string, string[]>();

        /** Creates a stream on each replica, and appends one record to every stream. */
        async function write(): Promise<void> {
          for (const node of replicas.running) {
            const path = `/s${acknowledged.size}`;
            const created = await replicas.request(node, { method: "PUT", path, headers: TEXT });
            expect([200, 201]).toContain(created.status);
            acknowledged.set(path, []);
            for (const [stream, bodies] of acknowledged) {
              const body = `${stream}.${bodies.length};`;
              const producer = { "pico-producer-id": "p", "pico-producer-epoch": "0", "pico-producer-seq": String(bodies.length) };
              const appended = await replicas.request(node, { method: "POST", path: stream, headers: { ...TEXT, ...producer }, body });
              expect(appended.status).toBe(200);
              bodies.push(body);
            }
          }
        }

        await replicas.add(3);
        expect(await replicas.settle()).toEqual([FIRST, FIRST + 1, FIRST + 2]);
        await write();

        await replicas.kill(3);
        await replicas.add(3);
        // A replica that starts late may already find a dead one's id free.
        expect(Math.max(...(await replicas.settle()))).toBeLessThanOrEqual(FIRST + 5);
        await write();

        const [stopped] = replicas.running.splice(0, 1);
        await stopped?.process.stop();
        await replicas.add(1);
        expect(await replicas.settle()).toContain(FIRST);

        for (const node of replicas.running) {
          for (const [path, bodies] of acknowledged) {
            const response = await replicas.request(node, { method: "GET", path: `${path}?format=raw` });
            expect([path, response.status, String(response.body)]).toEqual([path, 200, bodies.join("")]);
          }
        }
      },
      TEST_MS,
    );
  });
});
