/** A minimal stream client for setting up benchmarks. */

/** Concurrent requests while streams are prepared. */
const PARALLEL = 32;

export type Protocol = "durableStreams" | "pico";

export interface StreamTarget {
  readonly url: string;
  readonly protocol: Protocol;
}

export async function createStream({ url }: StreamTarget, path: string, contentType: string): Promise<void> {
  await send(`${url}${path}`, { method: "PUT", headers: { "content-type": contentType } }, [200, 201]);
}

/** Returns the offset after the record, in the form that a read accepts. */
export async function append(
  { url, protocol }: StreamTarget,
  path: string,
  contentType: string,
  body: Uint8Array<ArrayBuffer>,
): Promise<string> {
  const response = await send(`${url}${path}`, { method: "POST", headers: { "content-type": contentType }, body }, [200, 204]);
  const next = response.headers.get(protocol === "pico" ? "pico-next-seq" : "stream-next-offset");
  if (next === null) throw new Error(`${url} did not return the next offset`);
  return next;
}

/** Returns the size of a GET response's body, in bytes. */
export async function readSize({ url }: StreamTarget, path: string): Promise<number> {
  const response = await fetch(`${url}${path}`);
  if (response.status !== 200) throw new Error(`GET ${url}${path} returned ${response.status}`);
  return (await response.arrayBuffer()).byteLength;
}

/** Runs `work` for 0 to `count - 1`, a bounded number at a time. */
export async function forEachParallel(count: number, work: (index: number) => Promise<void>): Promise<void> {
  let next = 0;
  const run = async () => {
    while (next < count) await work(next++);
  };
  await Promise.all(Array.from({ length: Math.min(PARALLEL, count) }, run));
}

async function send(url: string, init: RequestInit, expected: readonly number[]): Promise<Response> {
  const response = await fetch(url, init);
  const text = await response.text();
  if (!expected.includes(response.status)) throw new Error(`${init.method} ${url} returned ${response.status}: ${text.slice(0, 200)}`);
  return response;
}
