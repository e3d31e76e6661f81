/** SDKs with their default retries use a cluster of three nodes, while the one that has their queues is killed or stopped. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { RawSqsClient } from "../../api/sqs/support/raw-client.ts";
import { eventually } from "../../support/eventually.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { installJavaScript, installPython, PYTHON_SOURCES } from "./install.ts";
import { Program } from "./programs.ts";

const MESSAGES_PER_PHASE = 20;
const PHASE_MS_MAX = 120_000;

/** HAProxy for TCP. It sends every connection to the first node that accepts it. */
async function startBalancer(addresses: readonly string[]): Promise<AsyncDisposable & { readonly url: string }> {
  const cleanup = new AsyncDisposableStack();
  const path = join(cleanup.use(await makeTemporaryFolder()).path, "haproxy.cfg");
  const address = `127.0.0.1:${await freePort()}`;
  const servers = addresses.map((each, at) => `server node${at} ${each} check${at === 0 ? "" : " backup"}`);
  const timeouts = ["connect 5s", "client 60s", "server 60s"].map((timeout) => `timeout ${timeout}`);
  await Bun.write(
    path,
    ["global", "maxconn 100", "listen sqs", `bind ${address}`, "option redispatch", ...timeouts, ...servers, ""].join("\n"),
  );
  cleanup.use(new Program(["haproxy", "-db", "-f", path], { url: "" }));
  const client = new RawSqsClient(`http://${address}`);
  await eventually("HAProxy responds", () => client.attempt("ListQueues").then(Boolean, () => false));
  return Object.assign(cleanup, { url: client.url });
}

describeOnPostgres("SQS on a cluster", (postgres) => {
  describeOnMinio("with a bucket", (minio) => {
    test.each([
      ["kill", "other nodes"],
      ["stop", "other nodes"],
      ["kill", "a load balancer"],
      ["stop", "a load balancer"],
    ] as const)("a %s of the owner causes no error and loses no message for clients of %s", async (end, route) => {
      const ports = [await freePort(), await freePort(), await freePort()];
      const addresses = ports.map((port) => `127.0.0.1:${port}`);
      await using cluster = await PostgresCluster.start({
        metadata: postgres().url(await postgres().makeDatabase()),
        storage: minio().uri(`/sqs-${end}-${ports[0]}`),
        flagsOf: (nodeId) => ["--sqs-listen", addresses[nodeId - 1] ?? ""],
      });
      await using balancer = await startBalancer(addresses);
      const [first = "", ...others] = addresses.map((address) => `http://${address}`);
      const [second = "", third = ""] = route === "other nodes" ? others : [balancer.url, balancer.url];
      // The node that creates a queue owns it. A GC hold keeps it there, because it also pauses balancing.
      await cluster.node(2).postAdmin("/admin/gc", { holdSeconds: 3600 });
      for (const name of ["python", "javascript"]) await new RawSqsClient(first).createQueue(name, { VisibilityTimeout: "5" });
      const python = [join(await installPython(), "python"), join(PYTHON_SOURCES, "main.py")];
      await using boto = new Program([...python, "load", "python"], { url: second });
      await using consumer = new Program([...(await installJavaScript()), "load", "javascript"], { url: third });
      const progress = async (): Promise<void> => {
        for (const program of [boto, consumer]) {
          const wanted = (await program.done()).length + MESSAGES_PER_PHASE;
          await eventually("more messages are done", async () => (await program.done()).length >= wanted, PHASE_MS_MAX);
        }
      };
      await progress();
      for (const name of ["python", "javascript"]) {
        const { body } = await cluster.node(2).send({ method: "GET", path: `/_sys/queues/${name}` });
        expect(JSON.parse(body.toString())).toMatchObject({ nodeId: 1 });
      }
      const endedMs = performance.now();
      await cluster.node(1).process[end]();
      await progress();
      console.log(
        `${end}, ${route}: both clients had done ${MESSAGES_PER_PHASE} more messages after ${Math.round(performance.now() - endedMs)} ms`,
      );
      for (const program of [boto, consumer]) {
        const lines = (await program.finish()).trim().split("\n");
        expect(new Set(lines.slice(0, -1)).size).toBe(JSON.parse(lines.at(-1) ?? "").sent);
      }
    });
  });
});
