import { expect, test } from "bun:test";
import { connect } from "node:net";
import { KIB, MIB } from "../../../src/lib/limits.ts";
import { RequestBodies } from "../../../src/protocol/http/request-body.ts";
import { listenTo } from "../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

/** Opens a connection, makes one request, and resolves when the server has cut it. */
function idleConnection(url: string, says: string): Promise<void> {
  const { hostname, port } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.on("error", () => {});
  socket.write(says);
  return new Promise((resolve) => socket.on("close", () => resolve()).resume());
}

test("live reads outlast three idle limits, in which other connections are cut, and get the next append", async () => {
  const stream = new FakeStream("/s");
  const listeners = listenTo(stream, { idleSeconds: 1 });
  const urls = [`${listeners.pico}/s?seq=now`, `${listeners.durableStreams}/s?offset=now`];
  const polls = urls.map((url) => fetch(`${url}&live=long-poll`));
  const events = await Promise.all(urls.map((url) => fetch(`${url}&live=sse`)));
  const texts = events.map((answer) => answer.text());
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
}, 60_000);

/** Sends one live read on a connection that it keeps, and resolves with all that came when the server has cut it. */
function keptConnection(url: string): Promise<string> {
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

test("a connection that is kept behind a live read is cut when it has been idle for the listener's limit", async () => {
  const stream = new FakeStream("/s");
  const listeners = listenTo(stream, { idleSeconds: 1 });
  const urls = [`${listeners.pico}/s?seq=now`, `${listeners.durableStreams}/s?offset=now`];
  const connections = urls.flatMap((url) => [keptConnection(`${url}&live=long-poll`), keptConnection(`${url}&live=sse`)]);
  while (stream.reads < connections.length) await Bun.sleep(5);
  stream.isClosed = true;
  stream.push("at last");
  // Where the limit stays away, or is another than this, the time of the test is over before.
  for (const text of await Promise.all(connections)) expect(text).toContain("at last");
  await listeners.stop();
}, 30_000);

/** Appends 90 KiB, 3 of them each 400 ms, and resolves with the first line of the answer; "" where the connection was cut. */
async function slowAppend(url: string, isChunked: boolean): Promise<string> {
  const { hostname, port, pathname } = new URL(url);
  const socket = connect(Number(port), hostname);
  socket.on("error", () => {});
  let text = "";
  socket.on("data", (bytes) => {
    text += bytes.toString("latin1");
  });
  const piece = "x".repeat(3 * KIB);
  const length = isChunked ? "Transfer-Encoding: chunked" : `Content-Length: ${30 * piece.length}`;
  socket.write(`POST ${pathname} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: text/plain\r\n${length}\r\n\r\n`);
  for (let sent = 0; sent < 30 && !socket.destroyed; sent++) {
    await Bun.sleep(400);
    socket.write(isChunked ? `${piece.length.toString(16)}\r\n${piece}\r\n` : piece);
  }
  if (isChunked) socket.write("0\r\n\r\n");
  for (let waitedMs = 0; waitedMs < 2000 && text === ""; waitedMs += 20) await Bun.sleep(20);
  socket.destroy();
  return text.split("\r\n")[0] ?? "";
}

test("an upload that takes longer than the idle limit, and goes on, is taken whole", async () => {
  const stream = new FakeStream("/s");
  stream.append = async () => {
    stream.push("taken");
    const { nextOffset } = stream;
    return { kind: "appended", startOffset: nextOffset - 1, nextOffset, timestampMs: 1, isClosed: false, producerSeq: null };
  };
  // The runtime counts in steps of four seconds: a limit of one step would pass whatever comes.
  const idleSeconds = 5;
  const listeners = listenTo(stream, { idleSeconds, bodies: new RequestBodies(MIB, MIB, idleSeconds) });
  const answers = await Promise.all([true, false].map((isChunked) => slowAppend(`${listeners.durableStreams}/s`, isChunked)));
  expect(answers).toEqual(["HTTP/1.1 204 No Content", "HTTP/1.1 204 No Content"]);
  await listeners.stop();
}, 30_000);
