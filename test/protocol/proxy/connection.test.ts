import { afterEach, expect, test } from "bun:test";
import { systemClock } from "../../../src/lib/clock.ts";
import { KIB, MIB } from "../../../src/lib/limits.ts";
import { AnswerRoom } from "../../../src/protocol/http/response-budget.ts";
import { FORWARD_BUFFER_BYTES, type OwnerAnswer, OwnerConnection } from "../../../src/protocol/proxy/connection.ts";
import { eventually } from "../../e2e/cluster/eventually.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const closing: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close();
});

const REQUEST = {
  head: "GET / HTTP/1.1\r\n\r\n",
  isHead: false,
  body: null,
  room: new AnswerRoom({ pendingRequests: 1 }),
  signal: new AbortController().signal,
  onSent() {},
  onEnd() {},
};

/** An owner that answers each request with its number, at once the head and a part, the rest when it is told. */
async function connect(): Promise<{ connection: OwnerConnection; sendRest: () => void }> {
  let requests = 0;
  let sendRest = () => {};
  const server = Bun.listen({
    hostname: "127.0.0.1",
    port: 0,
    socket: {
      data(socket) {
        const text = `answer ${++requests}`;
        socket.write(`HTTP/1.1 200 OK\r\nContent-Length: ${text.length}\r\n\r\n${text.slice(0, 3)}`);
        sendRest = () => socket.write(text.slice(3));
      },
    },
  });
  closing.push(() => server.stop(true));
  const connection = await OwnerConnection.open(new URL(`http://127.0.0.1:${server.port}`), systemClock, 5000);
  closing.push(() => connection.destroy());
  return { connection, sendRest: () => sendRest() };
}

function ask(connection: OwnerConnection, length: number | null = null, onEnd = () => {}): Promise<OwnerAnswer> {
  const body = length === null ? null : { length, pieces: pieces() };
  return connection.exchange({ ...REQUEST, body, onEnd });
}

async function* pieces(): AsyncGenerator<Uint8Array> {
  yield new Uint8Array(3);
}

test("a client that leaves behind the end of its answer takes nothing from who has the connection then", async () => {
  const { connection, sendRest } = await connect();
  const isOver = Promise.withResolvers<void>();
  const { body } = await ask(connection, null, isOver.resolve);
  if (!(body instanceof ReadableStream)) throw new Error("the body comes in parts");
  sendRest();
  await isOver.promise;
  const next = await ask(connection);
  await body.cancel();
  sendRest();
  expect(await new Response(next.body as ReadableStream).text()).toBe("answer 2");
});

test("a body of another length than announced ends the request and the connection: its rest would be the next request", async () => {
  const { connection } = await connect();
  const error = await ask(connection, 5).catch((thrown: unknown) => thrown);
  expect(String(error)).toContain("3 bytes of a body of 5 came");
  expect(connection.isUsable).toBe(false);
});

test("while its client holds an answer up an owner is not silent", async () => {
  const full = new ReadableStream({ start: (controller) => controller.enqueue(new Uint8Array(FORWARD_BUFFER_BYTES)) });
  const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response(full) });
  closing.push(() => server.stop(true));
  const clock = new ManualClock();
  const connection = await OwnerConnection.open(server.url, clock, 5000);
  closing.push(() => connection.destroy());
  const { body } = await connection.exchange({ ...REQUEST, head: "GET / HTTP/1.1\r\nHost: a\r\n\r\n" });
  const reader = (body as ReadableStream<Uint8Array>).getReader();
  await eventually("the client holds it up", async () => connection.isHeldByClient);
  clock.stall(100_000);
  for (let size = 0; size < FORWARD_BUFFER_BYTES; ) size += (await reader.read()).value?.length ?? 0;
  // Asking for more says that the last part is taken.
  reader.read().catch(() => "the connection is closed at the end");
  expect([connection.isHeldByClient, connection.lastByteMs]).toEqual([false, 100_000]);
});

test.each(["take it", "leave"])(
  "what clients do not take of large answers has a bound, and gives its room back when they %s",
  async (end) => {
    const size = 200 * KIB;
    const server = Bun.serve({ hostname: "127.0.0.1", port: 0, fetch: () => new Response("x".repeat(size)) });
    closing.push(() => server.stop(true));
    const room = new AnswerRoom({ pendingRequests: 10_000 }, MIB);
    const leaving = new AbortController();
    const askLarge = async () => {
      const connection = await OwnerConnection.open(server.url, systemClock, 5000);
      closing.push(() => connection.destroy());
      return connection.exchange({ ...REQUEST, head: "GET / HTTP/1.1\r\nHost: a\r\n\r\n", room, signal: leaving.signal });
    };
    const answers: OwnerAnswer[] = [];
    let refusal: unknown = null;
    while (refusal === null && answers.length < 100) {
      await askLarge().then(
        (answer) => answers.push(answer),
        (error: unknown) => {
          refusal = error;
        },
      );
    }
    expect(refusal).toMatchObject({ code: "unavailable" });
    if (end === "leave") leaving.abort();
    else for (const { body } of answers) await new Response(body as ReadableStream).bytes().catch(() => "broken off");
    expect(() => room.check(MIB)).not.toThrow();
    const { body } = await askLarge();
    if (end === "take it") expect((await new Response(body as ReadableStream).bytes()).length).toBe(size);
  },
);
