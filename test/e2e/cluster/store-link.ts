/**
 * A proxy between several nodes and one store, which can cut off each node separately. Nodes take over each other's WALs only if
 * they use the same endpoint, so it tells them apart by the region in their signatures, which MinIO ignores.
 */
import { type AddressInfo, connect, createServer, type Socket } from "node:net";

export const LINK_FAULTS = ["black hole", "reset", "403", "500"] as const;
export type LinkFault = (typeof LINK_FAULTS)[number];

export function regionOf(nodeId: number): string {
  return `node-${nodeId}`;
}

export class StoreLink implements Disposable {
  /** The current fault of each node. */
  readonly faults = new Map<number, LinkFault>();
  readonly #server = createServer((socket) => this.#accept(socket));
  readonly #sockets = new Set<Socket>();

  private constructor(private readonly storePort: number) {}

  static async start(storePort: number): Promise<StoreLink> {
    const link = new StoreLink(storePort);
    await new Promise<void>((resolve) => link.#server.listen(0, "127.0.0.1", resolve));
    return link;
  }

  get endpoint(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  #accept(node: Socket): void {
    const store = connect(this.storePort, "127.0.0.1");
    let nodeId = 0;
    // A connection that has lost bytes stays silent after the fault has ended.
    let isBroken = false;
    const forwardTo = (target: Socket) => (chunk: Buffer) => {
      nodeId ||= Number(/Credential=[^/]+\/\d+\/node-(\d+)\//.exec(chunk.toString("latin1"))?.[1] ?? 0);
      const fault = this.faults.get(nodeId);
      if (isBroken) return;
      isBroken = fault !== undefined;
      if (fault === undefined) target.write(chunk);
      else if (fault === "reset") node.destroy();
      else if (fault === "403") node.end(errorResponse("403 Forbidden", "AccessDenied"));
      else if (fault === "500") node.end(errorResponse("500 Internal Server Error", "InternalError"));
    };
    for (const [from, to] of [
      [node, store],
      [store, node],
    ] as const) {
      this.#sockets.add(from);
      from.setNoDelay(true);
      from.on("data", forwardTo(to));
      from.on("error", () => from.destroy());
      from.on("close", () => {
        this.#sockets.delete(from);
        if (!isBroken || from === node) to.destroy();
      });
    }
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}

function errorResponse(status: string, code: string): string {
  const body = `<Error><Code>${code}</Code><Message>injected fault</Message></Error>`;
  return `HTTP/1.1 ${status}\r\ncontent-type: application/xml\r\ncontent-length: ${body.length}\r\nconnection: close\r\n\r\n${body}`;
}
