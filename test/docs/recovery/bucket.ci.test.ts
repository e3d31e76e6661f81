/** Follows the runbooks for a node on a bucket. */
import { expect, test } from "bun:test";
import { MINIO_CREDENTIALS, type MinioServer } from "../../../scripts/minio.ts";
import { regionOf, StoreLink } from "../../e2e/cluster/store-link.ts";
import { eventually } from "../../support/eventually.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { DATA_DIRECTORY } from "./support/machine.ts";
import { RUNBOOK_MS_MAX, rehearse, rehearseSections } from "./support/runbook.ts";

function bucketOf({ endpoint }: MinioServer, bucket: string): Bun.S3Client {
  return new Bun.S3Client({ ...MINIO_CREDENTIALS, endpoint, bucket, region: "us-east-1" });
}

async function listKeys(bucket: Bun.S3Client, prefix: string): Promise<string[]> {
  const { contents = [] } = await bucket.list({ prefix });
  return contents.map(({ key }) => key);
}

describeOnMinio("on a bucket", (minio) => {
  test(
    "a new machine rebuilds the database from the mirror, and has every record",
    () =>
      rehearseSections("lost-database.md", ["sqlite-lost", "rebuild-database"], async (runbook, machine) => {
        await machine.useBucket(minio(), "lost-database");
        await machine.startNode("--storage s3://picomq");
        await machine.append("/orders", "order 0", "order 1");
        const bucket = bucketOf(minio(), "lost-database");
        await eventually("the mirror has the stream", async () => {
          const keys = await listKeys(bucket, "picomq/mirror/log/");
          const texts = await Promise.all(keys.map((key) => bucket.file(key).text()));
          return texts.some((text) => text.includes("/orders"));
        });
        await machine.node.stop("SIGKILL");
        await machine.succeed(`rm -r ${DATA_DIRECTORY}`);

        await runbook.follow("sqlite-lost");
        expect(machine.node.exitCode).toBe(1);
        await runbook.follow("rebuild-database");
      }),
    RUNBOOK_MS_MAX,
  );

  test(
    "a node resumes by itself when the bucket accepts its requests again",
    () =>
      rehearse("bucket-outage.md", async (runbook, machine) => {
        const link = machine.own(await StoreLink.start(Number(new URL(minio().endpoint).port)));
        await machine.useBucket(minio(), "bucket-outage");
        Object.assign(machine.environment, { AWS_ENDPOINT_URL: link.endpoint, AWS_REGION: regionOf(1), PICO_STORAGE: "s3://picomq" });
        await machine.startNode();
        await machine.append("/orders", "order 0");
        await machine.append("/clicks");
        link.faults.set(1, "403");
        // Its outcome is unknown, so it goes to a stream that the page does not read.
        await machine.run("curl -s -H 'Content-Type: text/plain' -d click http://127.0.0.1:4437/clicks");

        await runbook.follow("symptom", "cause");

        link.faults.clear();
        await runbook.follow("check");
      }),
    RUNBOOK_MS_MAX,
  );

  test(
    "a node waits for its newest data object, until it comes from a backup or the loss is accepted",
    () =>
      rehearse("older-bucket.md", async (runbook, machine) => {
        await machine.useBucket(minio(), "older-bucket");
        machine.environment.PICO_STORAGE = "s3://picomq";
        const bucket = bucketOf(minio(), "older-bucket");
        await machine.startNode();
        await machine.append("/orders", "order 0");
        await machine.restartNode();
        const copiedKeys = await listKeys(bucket, "picomq/data/");
        await machine.append("/invoices", "invoice 0");
        await machine.node.stop();
        await machine.backUp();
        const lostKeys = (await listKeys(bucket, "picomq/data/")).filter((key) => !copiedKeys.includes(key));
        for (const key of lostKeys) await bucket.delete(key);

        const waiting = await machine.launch("pico serve", "is older than the database");
        runbook.expectInLog("symptom", waiting.output);
        expect(await machine.run("curl -s http://127.0.0.1:9090/ready")).toContain('"ready":false');

        // This is what the runbooks do with aws s3 cp.
        for (const key of lostKeys) await bucket.write(key, Bun.file(machine.real(`/mnt/backup/pico/picomq.backup/objects/${key}`)));
        await waiting.whenPrinted("node ready");
        expect(await machine.succeed("pico read /invoices")).toBe("0\tinvoice 0\n");

        await waiting.stop();
        for (const key of lostKeys) await bucket.delete(key);
        await runbook.follow("no-newer-copy-exists", "check");
      }),
    RUNBOOK_MS_MAX,
  );
});
