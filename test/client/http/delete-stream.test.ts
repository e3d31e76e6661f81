import { expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { PicoClient } from "../../../src/client/index.ts";

test("delete returns true if Bun's own retry is refused after the first request may have succeeded", async () => {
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
      socket.write(`HTTP/1.1 ${method === "HEAD" ? "200 OK" : "404 Not Found"}\r\ncache-control: no-store\r\ncontent-length: 0\r\n\r\n`);
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const { port } = server.address() as AddressInfo;
  const url = `http://127.0.0.1:${port}`;
  const failures: string[] = [];
  const onPause = ({ error }: { error: Error }) => {
    failures.push(error.message);
    if (!server.listening) server.listen(port, "127.0.0.1");
  };
  try {
    await fetch(`${url}/orders`, { method: "HEAD" });
    expect(await new PicoClient({ url, retry: { onPause } }).stream("/orders").delete()).toBe(true);
    expect(methods).toEqual(["HEAD", "DELETE", "DELETE"]);
    expect(failures[0]).toContain("ECONNREFUSED");
  } finally {
    server.close();
  }
});
