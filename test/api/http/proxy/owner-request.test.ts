import { expect, test } from "bun:test";
import { ConnectionPool } from "../../../../src/api/http/proxy/connection-pool.ts";
import { OwnerRequest } from "../../../../src/api/http/proxy/owner-request.ts";
import { systemClock } from "../../../../src/lib/clock.ts";

test("a body shorter than its declared length ends the connection, whose next request would be taken for the rest", async () => {
  const closed = Promise.withResolvers<void>();
  using server = Bun.listen({ hostname: "127.0.0.1", port: 0, socket: { data() {}, close: () => closed.resolve() } });
  async function* pieces() {
    yield new Uint8Array(3);
  }
  const address = new URL(`http://127.0.0.1:${server.port}`);
  const request = new ConnectionPool().request(address, { method: "POST", path: "/", headers: { "content-length": "5" } });
  const { response } = new OwnerRequest(request, { length: 5, chunks: pieces() }, systemClock, () => {});
  await expect(response).rejects.toMatchObject({ stage: "sending", message: "the body has 3 bytes, not 5" });
  await closed.promise;
});
