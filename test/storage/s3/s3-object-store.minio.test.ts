/** Runs the object store contract against a real MinIO. */
import { expect, test } from "bun:test";
import type { MinioServer } from "../../../scripts/minio.ts";
import { systemClock } from "../../../src/lib/clock.ts";
import { systemRandom } from "../../../src/lib/random.ts";
import { S3ObjectStore } from "../../../src/storage/s3/s3-object-store.ts";
import type { S3Config } from "../../../src/storage/s3/transport/config.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { silentLog } from "../../support/silent-log.ts";
import { describeObjectStore } from "../object-store-contract.ts";

function configFor(server: MinioServer, bucket: string, prefix = ""): S3Config {
  return { bucket, prefix, region: null, endpoint: server.endpoint, isPathStyle: null, isExpress: false, encryption: null };
}

function openStore(config: S3Config): Promise<S3ObjectStore> {
  return S3ObjectStore.open({ config, clock: systemClock, random: systemRandom, log: silentLog });
}

describeOnMinio("S3 on MinIO", (server) => {
  let buckets = 0;
  const newBucket = async (): Promise<string> => {
    buckets += 1;
    await server().makeBucket(`bucket-${buckets}`);
    return `bucket-${buckets}`;
  };

  describeObjectStore("a prefix in a bucket", async () => {
    const config = configFor(server(), await newBucket(), "some/prefix/");
    const store = await openStore(config);
    const twin = await openStore(config);
    return {
      store,
      twin,
      dispose: async () => {
        await store.close();
        await twin.close();
      },
    };
  });

  test("stores with different prefixes in one bucket are isolated", async () => {
    const bucket = await newBucket();
    const [left, right] = [await openStore(configFor(server(), bucket, "left/")), await openStore(configFor(server(), bucket, "right/"))];
    await left.create("a/b", new Uint8Array([1]));
    expect(await right.read("a/b")).toBeNull();
    expect(await right.list("", { after: null, limit: 10 })).toEqual({ objects: [], next: null });
    expect(await (await openStore(configFor(server(), bucket))).size("left/a/b")).toBe(1);
  });
});
