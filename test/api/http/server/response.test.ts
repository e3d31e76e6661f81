import { expect, test } from "bun:test";
import { PAGE_BYTES_MAX } from "../../../../src/domain/limits.ts";
import { MIB } from "../../../../src/lib/units.ts";
import { listenTo } from "../../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

/** Sends a GET over HTTP/1.0 and returns everything received until the connection closes. */
async function getOverHttp10(address: string, target: string): Promise<{ readonly head: string; readonly body: string }> {
  const parts: Buffer[] = [];
  const { promise, resolve } = Promise.withResolvers<void>();
  const socket = await Bun.connect({
    hostname: "127.0.0.1",
    port: Number(new URL(address).port),
    socket: { data: (_socket, bytes) => void parts.push(Buffer.from(bytes)), close: () => resolve() },
  });
  socket.write(`GET ${target} HTTP/1.0\r\nHost: localhost\r\nConnection: close\r\n\r\n`);
  await promise;
  const text = Buffer.concat(parts).toString("latin1");
  const headEnd = text.indexOf("\r\n\r\n");
  return { head: text.slice(0, headEnd).toLowerCase(), body: text.slice(headEnd + 4) };
}

// Without a length, an HTTP/1.0 proxy takes a response truncated by a crash for a complete one.
test("a record larger than a page is sent with Content-Length over HTTP/1.0", async () => {
  const stream = new FakeStream("/a");
  const recordBytes = PAGE_BYTES_MAX + MIB;
  stream.push("x".repeat(recordBytes), "last");
  const listeners = listenTo(stream);
  const { head, body } = await getOverHttp10(listeners.pico, "/a?format=raw&count=1");
  expect(head).toContain(`content-length: ${recordBytes}`);
  expect(body.length).toBe(recordBytes);
  await listeners.stop();
});

test("an unbounded read reaches the tail over HTTP/1.0", async () => {
  const stream = new FakeStream("/a");
  stream.push(...Array.from({ length: 6 }, () => "x".repeat(MIB)), "last");
  const listeners = listenTo(stream);
  const { head, body } = await getOverHttp10(listeners.pico, "/a?format=raw&bytes=0");
  expect(head).toContain("pico-next-seq: 7");
  expect(body.length).toBe(6 * MIB + 4);
  await listeners.stop();
});
