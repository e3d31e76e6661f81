/**
 * Copies a directory to MinIO or back, with one request for each file and no checks. It is the baseline of `bench/backup.ts`.
 *
 *   bun bench/lib/plain-copy.ts up|down DIRECTORY ENDPOINT BUCKET
 */
import { mkdir, open } from "node:fs/promises";
import { dirname, join } from "node:path";
import { mapConcurrently } from "../../src/lib/async/map-concurrently.ts";

const CONCURRENT_COPIES = 4;

const [direction, directory = "", endpoint = "", bucket = ""] = process.argv.slice(2);
if (bucket === "" || endpoint === "") throw new Error("usage: bench/lib/plain-copy.ts up|down DIRECTORY ENDPOINT BUCKET");
const client = new Bun.S3Client({ endpoint, bucket });

if (direction === "up") await mapConcurrently([...new Bun.Glob("**").scanSync(directory)], CONCURRENT_COPIES, upload);
else await mapConcurrently(await listKeys(), CONCURRENT_COPIES, download);

async function upload(key: string): Promise<void> {
  const response = await fetch(client.presign(key, { method: "PUT" }), { method: "PUT", body: Bun.file(join(directory, key)) });
  if (!response.ok) throw new Error(`failed to upload ${key}: ${await response.text()}`);
}

async function download(key: string): Promise<void> {
  const path = join(directory, key);
  await mkdir(dirname(path), { recursive: true });
  await using file = await open(path, "w");
  for await (const chunk of client.file(key).stream()) await file.appendFile(chunk);
  await file.sync();
}

async function listKeys(): Promise<string[]> {
  const keys: string[] = [];
  while (true) {
    const { contents = [], isTruncated } = await client.list({ startAfter: keys.at(-1) ?? "" });
    keys.push(...contents.map(({ key }) => key));
    if (!isTruncated) return keys;
  }
}
