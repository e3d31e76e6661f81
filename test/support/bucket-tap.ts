/** A proxy in front of an S3 server on loopback, which counts and shows what passes through it. */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

/** Clients do not pipeline, so each request begins a chunk. */
const REQUEST_LINE = /^(GET|HEAD|PUT|POST|DELETE) (\/\S*) HTTP\/1\.1\r\n/;
const REQUEST_LINE_BYTES_MAX = 2048;

export class BucketTap implements Disposable {
  /** The bytes include headers. */
  readonly counts = { requests: 0, sentBytes: 0, receivedBytes: 0 };
  /** Called before the request is forwarded. */
  onRequest: (method: string, path: string) => void = () => {};
  readonly #server = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();

  private constructor(private readonly storePort: number) {}

  static async start(endpoint: string): Promise<BucketTap> {
    const tap = new BucketTap(Number(new URL(endpoint).port));
    await new Promise<void>((resolve) => tap.#server.listen(0, "127.0.0.1", resolve));
    return tap;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  /** `location` is `BUCKET/PREFIX`. */
  uri(location: string): string {
    return `s3://${location}?endpoint=${this.endpoint}&pathStyle=true`;
  }

  #accept(client: Socket): void {
    const store = connect(this.storePort, "127.0.0.1");
    client.on("data", (chunk: Buffer) => {
      this.counts.sentBytes += chunk.length;
      const [, method, path] = REQUEST_LINE.exec(chunk.toString("latin1", 0, REQUEST_LINE_BYTES_MAX)) ?? [];
      if (method === undefined || path === undefined) return;
      this.counts.requests += 1;
      this.onRequest(method, path);
    });
    store.on("data", (chunk: Buffer) => {
      this.counts.receivedBytes += chunk.length;
    });
    this.#forward(client, store);
    this.#forward(store, client);
  }

  #forward(from: Socket, to: Socket): void {
    this.#sockets.add(from);
    from.setNoDelay(true);
    from.on("error", () => to.destroy());
    from.on("close", () => this.#sockets.delete(from));
    from.pipe(to);
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}
