/**
 * A minimal server on a bucket: it waits for a request on every connection, writes one object for all of them, and responds.
 * It shows the limit set by the runtime and the store; the gap between it and a node is the node's own overhead.
 *
 *   bun bench/lib/bare-server.ts PORT CONNECTIONS BUCKET_ADDRESS
 *
 * Reads the store's credentials from the environment.
 */
import { freePort } from "../../scripts/free-port.ts";
import { BarePut } from "./bare-put.ts";
import { ServerProcess } from "./server-process.ts";

/** The approximate size of a record in a WAL segment. */
const RECORD_BYTES = 120;

export class BareServer {
  private constructor(
    readonly url: string,
    private readonly process: ServerProcess,
  ) {}

  /** `storeUri` has the same form as a node's `--storage`. */
  static async start(storeUri: string, connections: number, logFile: string): Promise<BareServer> {
    const { hostname, searchParams } = new URL(storeUri);
    const port = await freePort();
    const url = `http://127.0.0.1:${port}`;
    const bucket = `${searchParams.get("endpoint")}/${hostname}`;
    const command = [process.execPath, import.meta.path, String(port), String(connections), bucket];
    return new BareServer(url, await ServerProcess.start({ command, probe: { url, expects: "any" } }, logFile));
  }

  stop(): Promise<void> {
    return this.process.kill();
  }
}

function serve(port: number, connections: number, bucket: string): void {
  const { AWS_ACCESS_KEY_ID: accessKeyId = "", AWS_SECRET_ACCESS_KEY: secretAccessKey = "" } = process.env;
  const store = new BarePut(bucket, { accessKeyId, secretAccessKey });
  const segment = new Uint8Array(connections * RECORD_BYTES).fill(120);
  let waiting: (() => void)[] = [];
  let written = 0;
  const write = async () => {
    const writers = waiting;
    waiting = [];
    await store.put(`bare-server/${process.pid}/${written++}`, segment);
    for (const respond of writers) respond();
  };
  Bun.serve({
    port,
    hostname: "127.0.0.1",
    async fetch(request) {
      // The readiness probe.
      if (request.method === "GET") return new Response(null, { status: 204 });
      await request.arrayBuffer();
      await new Promise<void>((resolve) => {
        waiting.push(resolve);
        if (waiting.length === connections) void write();
      });
      return new Response(null, { status: 204 });
    },
  });
}

if (import.meta.main) serve(Number(process.argv[2]), Number(process.argv[3]), process.argv[4] ?? "");
