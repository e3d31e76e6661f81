import { expect, test } from "bun:test";
import { connect } from "node:net";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { listenTo } from "../../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

/** Opens a connection, sends one request, and resolves when the server closes it. */
function idleConnection(url: string, request: string): Promise<void> {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.on("error", () => {});
  socket.write(request);
  return new Promise((resolve) => socket.on("close", () => resolve()).resume());
}

test("live reads survive three idle timeouts that close other connections, and get the next append", async () => {
  const stream = new FakeStream("/s");
  const listeners = listenTo(stream, { idleSeconds: 1 });
  const urls = [`${listeners.pico}/s?seq=now`, `${listeners.durableStreams}/s?offset=now`];
  const polls = urls.map((url) => fetch(`${url}&live=long-poll`));
  const events = await Promise.all(urls.map((url) => fetch(`${url}&live=sse`)));
  const texts = events.map((response) => response.text());
  for (let limits = 0; limits < 3; limits++) {
    await Promise.all(
      [listeners.pico, listeners.durableStreams].map((url) => idleConnection(url, "HEAD /s HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n")),
    );
  }
  stream.isClosed = true;
  stream.push("at last");
  for (const poll of polls) expect(await (await poll).text()).toContain("at last");
  for (const text of texts) expect(await text).toContain("at last");
  await listeners.stop();
}, 180_000);

/** Sends one live read on a keep-alive connection, and resolves with everything received once the server closes it. */
function keepAliveConnection(url: string): Promise<string> {
  const { hostname, port, pathname, search } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.on("error", () => {});
  socket.write(`GET ${pathname}${search} HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n`);
  let text = "";
  socket.on("data", (bytes) => {
    text += bytes.toString("latin1");
  });
  return new Promise((resolve) => socket.on("close", () => resolve(text)));
}

test("the idle timeout applies again to a keep-alive connection after its live read ends", async () => {
  const stream = new FakeStream("/s");
  const listeners = listenTo(stream, { idleSeconds: 1 });
  const urls = [`${listeners.pico}/s?seq=now`, `${listeners.durableStreams}/s?offset=now`];
  const connections = urls.flatMap((url) => [keepAliveConnection(`${url}&live=long-poll`), keepAliveConnection(`${url}&live=sse`)]);
  await eventually(() => stream.reads >= connections.length);
  stream.isClosed = true;
  stream.push("at last");
  // If the listener's idle timeout is not restored, the test times out here.
  for (const text of await Promise.all(connections)) expect(text).toContain("at last");
  await listeners.stop();
}, 180_000);

/** Appends 90 KiB at 3 KiB every 400 ms. Resolves with the status line, or "" if the connection was closed. */
async function slowAppend(url: string, isChunked: boolean): Promise<string> {
  const { hostname, port, pathname } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.on("error", () => {});
  let text = "";
  socket.on("data", (bytes) => {
    text += bytes.toString("latin1");
  });
  const chunk = "x".repeat(3 * KIB);
  const length = isChunked ? "Transfer-Encoding: chunked" : `Content-Length: ${30 * chunk.length}`;
  socket.write(`POST ${pathname} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\n${length}\r\n\r\n`);
  for (let sent = 0; sent < 30 && !socket.destroyed; sent++) {
    await Bun.sleep(400);
    socket.write(isChunked ? `${chunk.length.toString(16)}\r\n${chunk}\r\n` : chunk);
  }
  if (isChunked) socket.write("0\r\n\r\n");
  for (let waitedMs = 0; waitedMs < 2000 && text === ""; waitedMs += 20) await Bun.sleep(20);
  socket.destroy();
  return text.split("\r\n")[0] ?? "";
}

test("an upload that keeps making progress succeeds even if it outlasts the idle timeout", async () => {
  const stream = new FakeStream("/s");
  stream.append = async () => {
    stream.push("taken");
    const { nextOffset } = stream;
    return { kind: "appended", startOffset: nextOffset - 1, nextOffset, timestampMs: 1, isClosed: false, producerSeq: null };
  };
  // The runtime checks timeouts every four seconds, so a timeout of a single tick would expire regardless of progress.
  const idleSeconds = 5;
  const listeners = listenTo(stream, { idleSeconds, bodies: new RequestBodies(MIB, { bytesInFlightMax: MIB, idleSeconds }) });
  const statusLines = await Promise.all([true, false].map((isChunked) => slowAppend(`${listeners.durableStreams}/s`, isChunked)));
  expect(statusLines).toEqual(["HTTP/1.1 204 No Content", "HTTP/1.1 204 No Content"]);
  await listeners.stop();
}, 180_000);
