import { expect, test } from "bun:test";
import { withPriority } from "../../../src/client/http/priority-fetch.ts";

test("aborting a live read as its last bytes arrive raises no uncaught error", async () => {
  const head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";
  const connected = Promise.withResolvers();
  const data = (socket) => {
    socket.write(head);
    connected.resolve(socket);
  };
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data } });
  const controller = new AbortController();
  const init = { method: "GET", headers: new Headers(), signal: controller.signal };
  const response = await withPriority(fetch)(`http://127.0.0.1:${server.port}/a?live=sse`, init);
  const reader = response.body.getReader();
  const reading = reader.read();
  (await connected.promise).write("1\r\na\r\n1\r\nb\r\n1\r\nc\r\n0\r\n\r\n");
  expect((await reading).value[0]).toBe("a".charCodeAt(0));
  void reader.cancel();
  controller.abort();
  // An uncaught error in this time fails the test.
  await Bun.sleep(20);
});
