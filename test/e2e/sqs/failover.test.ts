/** SDKs with their default retries use one of three nodes, while the node that has their queues is killed or stopped. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { RawSqsClient } from "../../api/sqs/support/raw-client.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { eventually } from "../cluster/eventually.ts";
import { PostgresCluster } from "../cluster/postgres-cluster.ts";
import { installJavaScript, installPython, PYTHON_SOURCES } from "./install.ts";
import { Program } from "./programs.ts";

const MESSAGES_PER_PHASE = 20;
const PHASE_MS_MAX = 120_000;

describeOnPostgres("SQS on a cluster", (postgres) => {
  describeOnMinio("with a bucket", (minio) => {
    test.each(["kill", "stop"] as const)("clients see no error and lose no message through a %s of the owner", async (end) => {
      const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
      await using cluster = await PostgresCluster.start({
        metadata: postgres().url(await postgres().makeDatabase()),
        storage: minio().uri(`/sqs-${end}`),
        flagsOf: (nodeId) => ["--sqs-listen", addresses[nodeId - 1] ?? ""],
      });
      const [first = "", second = "", third = ""] = addresses.map((address) => `http://${address}`);
      // The node that creates a queue owns it.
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
      const metrics = (await cluster.node(1).admin("/metrics")).body.toString();
      for (const name of ["python", "javascript"]) expect(metrics).toContain(`queue="${name}"`);
      const endedMs = performance.now();
      await cluster.node(1).process[end]();
      await progress();
      console.log(`${end}: both clients had done ${MESSAGES_PER_PHASE} more messages after ${Math.round(performance.now() - endedMs)} ms`);
      for (const program of [boto, consumer]) {
        const lines = (await program.finish()).trim().split("\n");
        expect(new Set(lines.slice(0, -1)).size).toBe(JSON.parse(lines.at(-1) ?? "").sent);
      }
    });
  });
});
