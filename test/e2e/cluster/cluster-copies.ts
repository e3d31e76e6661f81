/** Backs up a cluster as an operator would: dumps its database and copies its bucket key by key. */
import { chmodSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CopyObjectCommand, DeleteObjectCommand, ListObjectsV2Command, type S3Client } from "@aws-sdk/client-s3";
import type { MinioServer } from "../../../scripts/minio.ts";
import type { PostgresServer } from "../../../scripts/postgres.ts";

export class DatabaseDump implements Disposable {
  readonly #directory = mkdtempSync(join(tmpdir(), "pico-dump-"));
  readonly #path = join(this.#directory, "pico.dump");

  /** `home` is a Postgres installation that has `pg_dump` and `pg_restore`. */
  constructor(
    private readonly server: PostgresServer,
    private readonly home: string,
  ) {
    chmodSync(this.#directory, 0o755);
  }

  async take(database: string): Promise<void> {
    await this.#run("pg_dump", [
      "--format=custom",
      "--schema=pico",
      "--exclude-table-data=pico.cluster_secret",
      `--file=${this.#path}`,
      this.server.url(database),
    ]);
  }

  /** Restores the dump into a new database and returns its URL. */
  async restore(): Promise<string> {
    const url = this.server.url(await this.server.makeDatabase());
    await this.#run("pg_restore", ["--exit-on-error", `--dbname=${url}`, this.#path]);
    return url;
  }

  /** Atomically rolls a live database back to the dump. */
  async rollBack(database: string): Promise<void> {
    await this.#run("pg_restore", ["--clean", "--if-exists", "--single-transaction", `--dbname=${this.server.url(database)}`, this.#path]);
  }

  [Symbol.dispose](): void {
    rmSync(this.#directory, { recursive: true, force: true });
  }

  async #run(tool: string, args: readonly string[]): Promise<void> {
    const child = Bun.spawn([join(this.home, "bin", tool), ...args], { env: { LC_ALL: "C" }, stdio: ["ignore", "ignore", "pipe"] });
    const [errors, exitCode] = await Promise.all([child.stderr.text(), child.exited]);
    if (exitCode !== 0) throw new Error(`${tool}: ${errors}`);
  }
}

/** Copies the keys that `to` lacks, like the manual's `aws s3 sync`, which leaves out the mirror. Skips keys that are deleted meanwhile. */
export async function syncBuckets(minio: MinioServer, from: string, to: string, only = /./): Promise<void> {
  const client = minio.client();
  const there = new Set(await keysOf(client, to));
  for (const key of await keysOf(client, from)) {
    if (there.has(key) || key.includes("/mirror/") || !only.test(key)) continue;
    await client.send(new CopyObjectCommand({ Bucket: to, Key: key, CopySource: `${from}/${key}` })).catch((error: unknown) => {
      if (!(error instanceof Error) || error.name !== "NoSuchKey") throw error;
    });
  }
  client.destroy();
}

export async function emptyBucket(minio: MinioServer, name: string): Promise<void> {
  const client = minio.client();
  for (const Key of await keysOf(client, name)) await client.send(new DeleteObjectCommand({ Bucket: name, Key }));
  client.destroy();
}

async function keysOf(client: S3Client, bucket: string): Promise<string[]> {
  const keys: string[] = [];
  for (let token: string | undefined; ; ) {
    const page = await client.send(new ListObjectsV2Command({ Bucket: bucket, ...(token && { ContinuationToken: token }) }));
    keys.push(...(page.Contents ?? []).flatMap(({ Key }) => Key ?? []));
    token = page.NextContinuationToken;
    if (token === undefined) return keys;
  }
}
