/**
 * A fault-injecting proxy on loopback. It relays HTTP/1.1 byte for byte with one request per connection, so each fault affects
 * exactly one request.
 */
import { connect as connectTo, createServer, type Server, type Socket } from "node:net";
import { promisify } from "node:util";
import type { Fault, ProxiedRequest, TestProxy } from "./case-stage.ts";

/** A `FaultRule` that may be asynchronous, because the rule of a browser case runs in the page. */
export type ProxyRule = (request: ProxiedRequest, index: number) => Fault | Promise<Fault>;

/**
 * Added to the responses that the proxy generates, so that browser cases can read them. Relayed responses retain the server's own
 * CORS headers.
 */
const CORS_HEADERS = {
  "access-control-allow-origin": "*",
  "access-control-allow-headers": "*, authorization",
  "access-control-allow-methods": "GET, HEAD, PUT, POST, PATCH, DELETE",
  "access-control-expose-headers": "*",
};

export class FaultProxy implements TestProxy {
  readonly requests: ProxiedRequest[] = [];
  readonly #sockets = new Set<Socket>();
  readonly #server: Server;
  readonly #target: URL;
  readonly #rule: ProxyRule;

  private constructor(target: string, rule: ProxyRule) {
    this.#target = new URL(target);
    this.#rule = rule;
    this.#server = createServer((socket) => this.#serve(socket));
  }

  static async start(target: string, rule: ProxyRule): Promise<FaultProxy> {
    const proxy = new FaultProxy(target, rule);
    await new Promise<void>((resolve) => proxy.#server.listen(0, "127.0.0.1", resolve));
    return proxy;
  }

  get url(): string {
    const address = this.#server.address();
    if (address === null || typeof address === "string") throw new Error("the proxy has no port");
    return `http://127.0.0.1:${address.port}`;
  }

  /** Resolves with the number of connections that clients have open. */
  connectionCount(): Promise<number> {
    return promisify(this.#server.getConnections).call(this.#server);
  }

  async close(): Promise<void> {
    for (const socket of this.#sockets) socket.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #track(socket: Socket): void {
    this.#sockets.add(socket);
    socket.on("close", () => this.#sockets.delete(socket));
    // Broken connections are expected here.
    socket.on("error", () => undefined);
  }

  #serve(client: Socket): void {
    this.#track(client);
    let received = Buffer.alloc(0);
    const take = (chunk: Buffer): void => {
      received = Buffer.concat([received, chunk]);
      const request = parseRequest(received);
      if (request === null) return;
      client.off("data", take);
      void this.#handle(client, request);
    };
    client.on("data", take);
  }

  async #handle(client: Socket, request: ProxiedRequest): Promise<void> {
    if (request.method === "OPTIONS") {
      this.#inject(client, request, { kind: "answer", status: 204 });
      return;
    }
    this.requests.push(request);
    this.#inject(client, request, await this.#rule(request, this.requests.length - 1));
  }

  #inject(client: Socket, request: ProxiedRequest, fault: Fault): void {
    switch (fault.kind) {
      case "drop":
        client.destroy();
        return;
      case "hang":
        return;
      case "answer": {
        const { status, headers = {}, body = "" } = fault;
        const lines = Object.entries({
          ...CORS_HEADERS,
          ...headers,
          "content-length": String(Buffer.byteLength(body)),
          connection: "close",
        });
        client.end(`HTTP/1.1 ${status} Injected\r\n${lines.map(([name, value]) => `${name}: ${value}\r\n`).join("")}\r\n${body}`);
        return;
      }
      default:
        this.#relay(client, request, fault);
    }
  }

  #relay(client: Socket, request: ProxiedRequest, fault: Fault): void {
    const server = connectTo(Number(this.#target.port), this.#target.hostname);
    this.#track(server);
    const headers = { ...request.headers, host: this.#target.host, connection: "close" };
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    server.write(`${request.method} ${request.target} HTTP/1.1\r\n${lines.join("")}\r\n`);
    server.write(request.body);
    let head: Buffer | null = null;
    let buffered = Buffer.alloc(0);
    let bodyLeft = fault.kind === "cut" ? fault.bodyBytes : Number.POSITIVE_INFINITY;
    server.on("data", (chunk: Buffer) => {
      if (fault.kind === "lose-answer" || (fault.kind === "stall" && head !== null)) return;
      let body = chunk;
      if (head === null) {
        buffered = Buffer.concat([buffered, chunk]);
        const headEnd = buffered.indexOf("\r\n\r\n");
        if (headEnd < 0) return;
        head = closingHead(buffered.subarray(0, headEnd));
        client.write(head);
        body = buffered.subarray(headEnd + 4);
      }
      client.write(body.subarray(0, bodyLeft));
      bodyLeft -= body.length;
      if (bodyLeft > 0) return;
      server.destroy();
      client.destroySoon();
    });
    server.on("close", () => {
      if (fault.kind !== "stall") client.destroySoon();
    });
    client.on("close", () => server.destroy());
  }
}

/** Rewrites a response head to have `Connection: close`. */
function closingHead(head: Buffer): Buffer {
  const [status = "", ...lines] = head.toString("latin1").split("\r\n");
  const kept = lines.filter((line) => !/^(connection|keep-alive):/i.test(line));
  return Buffer.from(`${[status, ...kept, "connection: close"].join("\r\n")}\r\n\r\n`, "latin1");
}

/** Returns the request, or null if it is still incomplete. */
function parseRequest(bytes: Buffer): ProxiedRequest | null {
  const headEnd = bytes.indexOf("\r\n\r\n");
  if (headEnd < 0) return null;
  const [first = "", ...lines] = bytes.subarray(0, headEnd).toString("latin1").split("\r\n");
  const [method = "", target = ""] = first.split(" ");
  const pairs = lines.map((line) => [line.slice(0, line.indexOf(":")).toLowerCase(), line.slice(line.indexOf(":") + 1).trim()]);
  const headers: Record<string, string> = Object.fromEntries(pairs);
  const bodyBytes = Number(headers["content-length"] ?? 0);
  const body = bytes.subarray(headEnd + 4, headEnd + 4 + bodyBytes);
  return body.length < bodyBytes ? null : { method, target, headers, body: Buffer.from(body) };
}
