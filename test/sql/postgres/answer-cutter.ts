/** A wire between a client and a server that loses an answer: what was asked is done, and the connection is cut. */
import net from "node:net";

export interface AnswerCutter {
  readonly port: number;
  /** The next bytes of the server, on any connection, are lost with it. */
  cutNext(): void;
  /** The same for the next request that holds the text, then for one with the next text, and so on. Returns what is not cut yet. */
  cutAnswersTo(texts: readonly string[]): readonly string[];
  close(): void;
}

export async function startAnswerCutter(serverPort: number): Promise<AnswerCutter> {
  let isCutting = false;
  let awaited: string[] = [];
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
      if (awaited[0] !== undefined && bytes.includes(awaited[0])) {
        awaited.shift();
        isCutting = true;
      }
      server.write(bytes);
    });
    server.on("data", (bytes) => {
      if (!isCutting) return client.write(bytes);
      isCutting = false;
      end();
    });
  });
  await new Promise<void>((resolve) => listener.listen(0, "127.0.0.1", resolve));
  return {
    port: (listener.address() as net.AddressInfo).port,
    cutNext() {
      isCutting = true;
    },
    cutAnswersTo(texts) {
      awaited = [...texts];
      return awaited;
    },
    close() {
      listener.close();
      for (const socket of sockets) socket.destroy();
    },
  };
}
