/** Backups take every feature's data from one setup to the next. Each setup is destroyed before the next one is restored. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { freePort } from "../../../../../scripts/free-port.ts";
import { MINIO_BUCKET } from "../../../../../scripts/minio.ts";
import { BucketTap } from "../../../../support/bucket-tap.ts";
import { describeOnMinio } from "../../../../support/minio.ts";
import { describeOnPostgres } from "../../../../support/postgres.ts";
import { makeTemporaryFolder } from "../../../../support/temporary-folder.ts";
import { installPyIceberg } from "../../../interop/tables/readers.ts";
import { emptyBucket } from "../../cluster-copies.ts";
import { PicoCommand } from "../../pico-command.ts";
import { TestNode } from "../../test-node.ts";
import { type Addresses, Clients, requestJson, TOKEN_ID, WAIT_MS } from "./clients.ts";
import { beginWork, type Finish } from "./unfinished-work.ts";
import { type Counts, WRITES_MIN, Writers } from "./writers.ts";

const TEST_MS = 600_000;
const NODE_FLAGS = ["--auth", "required", "--routing", "proxy", "--wal-upload-interval-ms", "2000", "--failover-timeout-ms", "60000"];
const SCOPE = {
  streams: [{ prefix: "/" }],
  groups: { stream: { read: true, write: true } },
  audiences: ["pico", "durable_streams", "kafka"],
};
/** More than a command copies at once, so that some copies are complete. The first backup has this many payloads and table files. */
const COPIES_BEFORE_KILL = WRITES_MIN + 8;
const COPY_IN_ARCHIVE = /^[^?]*\.backup\/(objects|files)\//;

/** What a backup must have. */
interface Expected {
  readonly counts: Counts;
  readonly finishWork: Finish;
}

/** Disposing of `setup` kills the node, and removes its directory unless that was given. */
async function startNode(setup: AsyncDisposableStack, node: TestNode, flags: readonly string[] = []): Promise<Addresses> {
  const kafka = `127.0.0.1:${await freePort()}`;
  const sqs = `127.0.0.1:${await freePort()}`;
  await setup
    .use(node)
    .spawn(...NODE_FLAGS, "--kafka-listen", kafka, "--sqs-listen", sqs, ...flags)
    .ready(WAIT_MS);
  const urlOf = (port: number): string => `http://127.0.0.1:${port}`;
  const { pico, durableStreams, admin } = node.ports;
  return { pico: urlOf(pico), durableStreams: urlOf(durableStreams), admin: urlOf(admin), kafka, sqs: `http://${sqs}` };
}

describeOnPostgres("an application under load", (postgres) => {
  describeOnMinio("goes on where it was", (minio) => {
    async function pico(...words: readonly string[]): Promise<string> {
      const { exitCode, output, errors } = await PicoCommand.run(words, "", minio().environment);
      expect(exitCode, `pico ${words[0]}: ${errors}`).toBe(0);
      return output;
    }

    async function killHalfway(tap: BucketTap, words: readonly string[]): Promise<void> {
      const command = new PicoCommand(words, minio().environment);
      const copies = new Set<string>();
      tap.onRequest = (_, path) => {
        if (COPY_IN_ARCHIVE.test(path) && copies.add(path).size === COPIES_BEFORE_KILL) command.child.kill("SIGKILL");
      };
      const { errors } = await command.ended;
      tap.onRequest = () => {};
      expect(command.child.signalCode, errors).toBe("SIGKILL");
    }

    test(
      "from a directory to three nodes on Postgres and MinIO and back, though each backup and restore is killed once",
      async () => {
        await installPyIceberg();
        await minio().makeBucket("backups");
        using tap = await BucketTap.start(minio().endpoint);
        await using folder = await makeTemporaryFolder();

        async function backUp(clients: Clients, writers: Writers, name: string, locations: readonly string[]): Promise<Expected> {
          const finishWork = await beginWork(clients, name);
          return writers.runDuring(async (acknowledged) => {
            const words = ["backup", "--to", tap.uri(`backups/${name}`), ...locations];
            await killHalfway(tap, words);
            const counts = acknowledged();
            await pico(...words);
            return { counts, finishWork };
          });
        }

        async function restore(name: string, locations: readonly string[]): Promise<void> {
          const words = ["restore", "--from", tap.uri(`backups/${name}`), ...locations];
          await killHalfway(tap, words);
          await pico(...words);
        }

        async function resume(clients: Clients, { counts, finishWork }: Expected): Promise<Writers> {
          const writers = await Writers.connect(clients, minio().endpoint);
          await Promise.all([writers.check(counts), finishWork(clients)]);
          const scrubbed = await pico("admin", "scrub", "--verify", "--admin-endpoint", clients.addresses.admin, "--token", rootToken);
          expect(scrubbed).toContain("missing=0 wrongSize=0 damaged=0");
          return writers;
        }

        // One node on a directory. Only this one is given tokens.
        await using first = new AsyncDisposableStack();
        const firstNode = await TestNode.create();
        const firstLocations = ["--data-dir", firstNode.dataDirectory];
        const addresses = await startNode(first, firstNode);
        const rootToken = (await pico("auth", "init", "--no-login", ...firstLocations, "--admin-endpoint", addresses.admin)).trim();
        const { token } = await requestJson("POST", `${addresses.admin}/admin/tokens`, rootToken, { id: TOKEN_ID, scope: SCOPE });
        const firstClients = first.use(await Clients.connect(addresses, token));
        const firstWriters = await Writers.connect(firstClients, minio().endpoint);
        await firstWriters.create();
        const fromDirectory = await backUp(firstClients, firstWriters, "directory", firstLocations);
        await first.disposeAsync();

        // A cluster, in which HTTP, Kafka and SQS clients each use another node.
        await using cluster = new AsyncDisposableStack();
        const clusterLocations = ["--meta-url", postgres().url(), "--storage", minio().uri(), "--wal", "meta?allowUnsafe=true"];
        await restore("directory", clusterLocations);
        const startMember = async (nodeId: string) =>
          startNode(cluster, await TestNode.create(), ["--node-id", nodeId, ...clusterLocations]);
        const [one, two, three] = await Promise.all([startMember("1"), startMember("2"), startMember("3")]);
        const clusterClients = cluster.use(await Clients.connect({ ...one, kafka: two.kafka, sqs: three.sqs }, token));
        const fromCluster = await backUp(clusterClients, await resume(clusterClients, fromDirectory), "cluster", clusterLocations);
        await cluster.disposeAsync();
        await postgres().halt("SIGINT");
        await emptyBucket(minio(), MINIO_BUCKET);

        // A directory again.
        await using last = new AsyncDisposableStack();
        const directory = join(folder.path, "restored data");
        await restore("cluster", ["--data-dir", directory]);
        await emptyBucket(minio(), "backups");
        const lastClients = last.use(await Clients.connect(await startNode(last, await TestNode.create(directory)), token));
        const lastWriters = await resume(lastClients, fromCluster);
        await lastWriters.check(await lastWriters.runDuring(async (acknowledged) => acknowledged()));
      },
      TEST_MS,
    );
  });
});
