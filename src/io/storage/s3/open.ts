import type { S3ObjectStore, S3ObjectStoreOptions } from "./s3-object-store.ts";

/** Opens an S3 object store. The AWS SDK is imported lazily, because it would add a third to the startup time of every command. */
export async function openS3ObjectStore(options: S3ObjectStoreOptions): Promise<S3ObjectStore> {
  const { S3ObjectStore } = await import("./s3-object-store.ts");
  return S3ObjectStore.open(options);
}
