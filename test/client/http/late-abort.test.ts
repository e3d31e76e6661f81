import { expect, test } from "bun:test";
import { withPriority } from "../../../src/client/http/priority-fetch.ts";

test("aborting a live read as its last bytes are read raises no uncaught error", async () => {
  const whole = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n1\r\nb\r\n0\r\n\r\n";
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data: (socket) => void socket.write(whole) } });
  for (const readCount of [0, 1, 2]) {
    const controller = new AbortController();
    const init = { method: "GET", headers: new Headers(), signal: controller.signal };
    const response = await withPriority(fetch)(`http://127.0.0.1:${server.port}/a?live=sse`, init);
    expect(response.status).toBe(200);
    const reader = response.body.getReader();
    for (let count = 0; count < readCount; count++) await reader.read();
    void reader.cancel();
    controller.abort();
    // An uncaught error in this time fails the test.
    await Bun.sleep(20);
  }
});
