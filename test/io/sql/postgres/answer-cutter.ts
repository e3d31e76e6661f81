/** A TCP proxy that loses a response: the server executes the request, and then the connection is closed. */
import net from "node:net";

export interface ResponseDropper {
  readonly port: number;
  /** Drops the server's next bytes on any connection, and closes that connection. */
  dropNext(): void;
  /** Drops the response to the next request that contains each text, in order. Returns a live list of the texts not yet matched. */
  dropResponsesTo(texts: readonly string[]): readonly string[];
  close(): void;
}

export async function startResponseDropper(serverPort: number): Promise<ResponseDropper> {
  let isDropping = false;
  let pendingTexts: string[] = [];
  const sockets = new Set<net.Socket>();
  const listener = net.createServer((client) => {
    const server = net.connect(serverPort, "127.0.0.1");
    const end = () => {
      client.destroy();
      server.destroy();
    };
    for (const socket of [client, server]) {
      sockets.add(socket);
      socket.on("error", end);
      socket.on("close", end);
    }
    client.on("data", (bytes) => {
      if (pendingTexts[0] !== undefined && bytes.includes(pendingTexts[0])) {
        pendingTexts.shift();
        isDropping = true;
      }
      server.write(bytes);
    });
    server.on("data", (bytes) => {
      if (!isDropping) return client.write(bytes);
      isDropping = false;
      end();
    });
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  return {
    port: (listener.address() as net.AddressInfo).port,
    dropNext() {
      isDropping = true;
    },
    dropResponsesTo(texts) {
      pendingTexts = [...texts];
      return pendingTexts;
    },
    close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
