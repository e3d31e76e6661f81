import { expect, test } from "bun:test";
import type { S3Place } from "../../../../src/storage/s3/transport/config.ts";
import { openClient } from "../../../../src/storage/s3/transport/endpoint.ts";
import { remedyOf } from "../../../../src/storage/s3/transport/errors.ts";

const CREDENTIALS = async () => ({ accessKeyId: "id", secretAccessKey: "secret" });

function placeAt(endpoint: string | null, changes: Partial<S3Place> = {}): S3Place {
  return { bucket: "picomq", prefix: "", region: "eu-west-1", endpoint, isPathStyle: null, isExpress: false, encryption: null, ...changes };
}

test.each([
  ["http://127.0.0.1:9000", "http://127.0.0.1:9000/picomq"],
  ["http://minio:9000", "http://minio:9000/picomq"],
  ["http://minio.storage.svc:9000", "http://minio.storage.svc:9000/picomq"],
  ["http://minio.storage.svc.cluster.local:9000", "http://minio.storage.svc.cluster.local:9000/picomq"],
  ["https://s3.example.com", "https://picomq.s3.example.com/"],
])("requests to %s go to %s", async (endpoint, url) => {
  const { client, objects } = await openClient(placeAt(endpoint), CREDENTIALS);
  client.destroy();
  expect(objects.url.href).toBe(url);
});

test("who looked for a bucket below a name of its own is told of the other way", () => {
  const failure = { status: null, message: "", region: null, isRetryable: true, isInDoubt: false };
  const remedies = (place: S3Place) => ["ENOTFOUND", "NoSuchBucket"].map((code) => remedyOf({ ...failure, code }, place) ?? "");
  for (const remedy of remedies(placeAt("https://s3.example.com"))) expect(remedy).toEndWith(", or give pathStyle=true");
  const others = [placeAt(null), placeAt("http://minio:9000"), placeAt("https://s3.example.com", { isPathStyle: true })];
  for (const remedy of others.flatMap(remedies)) expect(remedy).not.toContain("pathStyle");
});
