/** A copy of the whole bucket in memory, which has the data objects, the WALs and the table. */
import { GetObjectCommand, NoSuchKey, paginateListObjectsV2, S3Client } from "@aws-sdk/client-s3";
import { MINIO_BUCKET, MINIO_CREDENTIALS } from "../../../../scripts/minio.ts";
import { findMarkers } from "../../../support/marker-search.ts";
import { filesOfAnySnapshot, filesOfCurrentSnapshot, type ReadUrl } from "../../../support/table-snapshots.ts";

const URL_PREFIX = `s3://${MINIO_BUCKET}/`;

/** The markers that some objects have, by their keys. */
export type MarkersByKey = ReadonlyMap<string, ReadonlySet<string>>;

export class BucketCopy {
  readonly #objects = new Map<string, Uint8Array>();
  readonly #read: ReadUrl = (url) => this.#objects.get(url.slice(URL_PREFIX.length));

  private constructor() {}

  static async take(endpoint: string): Promise<BucketCopy> {
    const copy = new BucketCopy();
    const client = new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials: MINIO_CREDENTIALS });
    try {
      for await (const page of paginateListObjectsV2({ client }, { Bucket: MINIO_BUCKET })) {
        for (const { Key = "" } of page.Contents ?? []) await copy.#download(client, Key);
      }
    } finally {
      client.destroy();
    }
    return copy;
  }

  searchAll(): MarkersByKey {
    return new Map([...this.#objects].map(([key, bytes]) => [key, findMarkers(bytes)]));
  }

  searchSnapshots(): MarkersByKey {
    return this.#search(filesOfAnySnapshot(this.#metadataFiles(), this.#read));
  }

  searchCurrentSnapshot(): MarkersByKey {
    const latest = this.#metadataFiles().at(-1);
    return this.#search(latest === undefined ? [] : filesOfCurrentSnapshot(latest, this.#read));
  }

  #search(urls: readonly string[]): MarkersByKey {
    return new Map(urls.map((url) => [url, findMarkers(this.#read(url) ?? new Uint8Array())]));
  }

  /** In the order of their versions. */
  #metadataFiles(): Uint8Array[] {
    const files = [...this.#objects].filter(([key]) => key.endsWith(".metadata.json"));
    return files.sort(([left], [right]) => left.localeCompare(right, "en", { numeric: true })).map(([, bytes]) => bytes);
  }

  async #download(client: S3Client, key: string): Promise<void> {
    try {
      const { Body } = await client.send(new GetObjectCommand({ Bucket: MINIO_BUCKET, Key: key }));
      if (Body !== undefined) this.#objects.set(key, await Body.transformToByteArray());
    } catch (error) {
      // The nodes go on deleting.
      if (!(error instanceof NoSuchKey)) throw error;
    }
  }
}
