/** `pico backup` of three busy nodes, and `pico restore --from` after the database and the bucket are lost. */
import { expect, test } from "bun:test";
import { inLongRun } from "../../../support/long-run.ts";
import { describeOnMinio } from "../../../support/minio.ts";
import { describeOnPostgres } from "../../../support/postgres.ts";
import { emptyBucket } from "../cluster-copies.ts";
import { freePorts } from "../node-process.ts";
import { PicoCommand } from "../pico-command.ts";
import { PostgresCluster } from "../postgres-cluster.ts";
import { BackupLoad } from "./load.ts";

/** Each is a backup at another moment of the same load, with a restore of its own. */
const BACKUPS = Number(process.env.PICO_TEST_BACKUPS ?? 1);
const META_WAL = ["--wal", "meta?allowUnsafe=true"];

describeOnPostgres("a cluster under load", (server) => {
  describeOnMinio("is restored", (minio) => {
    const uriOf = (path: string) => `s3://${path}?endpoint=${minio().endpoint}&pathStyle=true`;
    const newDatabase = async () => server().url(await server().makeDatabase());
    async function pico(...words: string[]): Promise<string> {
      const { exitCode, output, errors } = await PicoCommand.run(words, "", minio().environment);
      expect([exitCode, errors]).toEqual([0, ""]);
      return output;
    }

    test.each([
      ["to one moment with the WAL in its database", "meta"],
      ...inLongRun(["with all that was acknowledged with the WAL on the bucket", "bucket"]),
    ])(
      "%s",
      async (_, kind) => {
        for (const bucket of [kind, `${kind}-backups`]) await minio().makeBucket(bucket);
        const [metadata, storage] = [await newDatabase(), uriOf(kind)];
        const brokers = Object.values(await freePorts()).map((port) => `127.0.0.1:${port}`);
        const flagsAt = (at: number) => ["--kafka-listen", brokers[at] ?? "", "--wal-upload-interval-ms", "3000"];
        const flagsOf = (nodeId: number) => [
          ...flagsAt(nodeId - 1),
          "--failover-timeout-ms",
          "60000",
          ...(kind === "meta" ? META_WAL : []),
        ];
        await using cluster = await PostgresCluster.start({ metadata, storage, flagsOf });
        const load = new BackupLoad(
          cluster.portsFrom(1).map((port) => `http://127.0.0.1:${port}`),
          brokers[0] ?? "",
        );
        await load.start();
        const backups = [];
        try {
          for (let at = 0; at < BACKUPS; at++) {
            const uri = uriOf(`${kind}-backups/${at}`);
            backups.push({ uri, before: { ...load.counts } });
            await pico("backup", "--to", uri, "--meta-url", metadata, "--storage", storage);
          }
        } finally {
          await load.stop();
        }
        for (const { uri, before } of backups) {
          await Promise.all(cluster.nodes.map((node) => node.process.kill()));
          await emptyBucket(minio(), kind);
          const locations = ["--meta-url", await newDatabase(), "--storage", storage, ...META_WAL];
          await pico("restore", "--from", uri, ...locations);
          // All together, and two of them with new ids. The clients wait only for the first.
          const started = cluster.nodes.map((node, at) => node.start("--node-id", `${5 - at}`, ...locations, ...flagsAt(at)));
          await started[0];
          const { chain, ledgers } = await load.check(before, minio());
          await Promise.all(started);
          if (BACKUPS > 1) console.log(kind, JSON.stringify({ before, chain, ledgers }));
          if (kind === "meta") {
            expect(["0,0,0", "1,0,0", "1,1,0"]).toContain(chain.map((length) => length - Math.min(...chain)).join());
            expect(ledgers).toEqual(ledgers.map(() => Math.max(...ledgers)));
            await load.checkEffects();
          }
          const scrubbed = await pico("admin", "scrub", "--verify", "--admin-endpoint", `http://127.0.0.1:${cluster.node(1).ports.admin}`);
          expect(scrubbed).toMatch(/missing=0 wrongSize=0 damaged=0/);
        }
      },
      300_000 * BACKUPS,
    );
  });
});
