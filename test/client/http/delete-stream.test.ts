import { expect, test } from "bun:test";
import { once } from "node:events";
import { createServer } from "node:net";
import { freePort } from "../../../scripts/free-port.ts";
import { PicoClient, type PicoStream } from "../../../src/client/index.ts";

test.each<[string, RegExp, (stream: PicoStream, url: string) => Promise<unknown>]>([
  // Bun sends the request again by itself, and reports only that the second connection was refused.
  ["the client", /ECONNREFUSED/, (stream) => stream.head()],
  // The client has had no response yet, so it asks for a new connection.
  ["the program", /closed|ECONNRESET/, (_stream, url) => fetch(url, { method: "HEAD" })],
])("delete returns true if the server goes down during it, after %s has kept a connection alive", async (_owner, failure, connect) => {
  const methods: string[] = [];
  // A keep-alive server that shuts down instead of responding to the first DELETE, and returns 404 to later ones.
  const server = createServer((socket) => {
    socket.on("data", (request) => {
      const method = request.toString("latin1").split(" ", 1)[0] ?? "";
      methods.push(method);
      if (methods.length === 2) {
        server.close();
        socket.destroy();
        return;
      }
      socket.write(
        `HTTP/1.1 ${method === "HEAD" ? "200 OK" : "404 Not Found"}\r\ncache-control: no-store\r\npico-next-seq: 0\r\npico-start-seq: 0\r\ncontent-length: 0\r\n\r\n`,
      );
    });
  });
  const port = await freePort();
  await once(server.listen(port, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${port}`;
  const failures: string[] = [];
  const onPause = ({ error }: { error: Error }) => {
    failures.push(error.message);
    if (!server.listening) server.listen(port, "127.0.0.1");
  };
  try {
    const stream = new PicoClient({ url, retry: { onPause } }).stream("/orders");
    await connect(stream, `${url}/orders`);
    expect(await stream.delete()).toBe(true);
    expect(methods).toEqual(["HEAD", "DELETE", "DELETE"]);
    expect(failures[0]).toMatch(failure);
  } finally {
    server.close();
  }
});
