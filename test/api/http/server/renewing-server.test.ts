/** Tests certificate renewal on a listener, over real sockets. */
import { afterAll, afterEach, expect, test } from "bun:test";
import { once } from "node:events";
import http2 from "node:http2";
import https from "node:https";
import { connect } from "node:tls";
import type { ExchangeHandler } from "../../../../src/api/http/server/exchange.ts";
import { createHttpListener, suspendIdleTimer } from "../../../../src/api/http/server/listener.ts";
import { RENEWAL_HOLD_MS } from "../../../../src/api/http/server/renewing-server.ts";
import type { CertificatePair } from "../../../../src/io/tls/certificate-pair.ts";
import { type Clock, systemClock } from "../../../../src/lib/clock.ts";
import { pairOf, servedFingerprint, TestAuthority } from "../../../support/certificates.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const authority = new TestAuthority();
const [first, second] = [pairOf(authority.issue()), pairOf(authority.issue())];
const ca = authority.root;
afterAll(() => authority[Symbol.dispose]());

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close();
});

function listen(handle: ExchangeHandler, clock: Clock) {
  const subscribers = new Set<(pair: CertificatePair) => void>();
  const certificates = {
    current: first,
    subscribe(subscriber: (pair: CertificatePair) => void) {
      subscribers.add(subscriber);
      return () => subscribers.delete(subscriber);
    },
  };
  const lost: unknown[] = [];
  const listener = createHttpListener({ clock }, handle, (error) => new Response(String(error), { status: 500 }));
  const { address } = listener.listen({ hostname: "127.0.0.1", port: 0, tls: { certificates, onLost: (error) => lost.push(error) } });
  cleanups.push(async () => {
    const stopped = listener.stop(0);
    if (clock instanceof ManualClock) await clock.advance(0);
    await stopped;
  });
  const offer = (pair: CertificatePair): void => {
    certificates.current = pair;
    for (const subscriber of subscribers) subscriber(pair);
  };
  return { listener, address, offer, lost, subscribers };
}

/** A handler whose responses wait until the test releases them. */
function heldResponses() {
  const { promise, resolve } = Promise.withResolvers<void>();
  const handle: ExchangeHandler = () => promise.then(() => new Response("done"));
  return { handle, release: resolve };
}

function post(url: string, agent: https.Agent): Promise<{ text: string; connection: string | undefined }> {
  return new Promise((resolve, reject) => {
    const request = https.request(url, { method: "POST", agent }, async (response) => {
      resolve({ text: Buffer.concat(await response.toArray()).toString(), connection: response.headers.connection });
    });
    request.on("error", reject).end("x");
  });
}

test("ALPN selects HTTP/2 or HTTP/1.1", async () => {
  const { address } = listen(() => new Response(), systemClock);
  expect(address).toStartWith("https://127.0.0.1:");
  for (const offered of [["h2", "http/1.1"], ["http/1.1"]]) {
    const socket = connect({ host: "127.0.0.1", port: Number(new URL(address).port), ca, ALPNProtocols: offered });
    await once(socket, "secureConnect");
    expect(socket.alpnProtocol).toBe(offered[0] as string);
    socket.destroy();
  }
});

test("requests in flight finish after a renewal in both protocols, and new connections get the new certificate", async () => {
  const clock = new ManualClock();
  const { handle, release } = heldResponses();
  const { address, listener, offer } = listen(handle, clock);
  const session = http2.connect(address, { ca });
  cleanups.push(() => session.destroy());
  const overHttp2 = session.request({ ":path": "/" }).toArray();
  const overHttp1 = post(address, new https.Agent({ ca, keepAlive: true }));
  await eventually("both requests have arrived", async () => listener.pendingRequests === 2);

  offer(second);
  await clock.advance(RENEWAL_HOLD_MS);
  expect(await servedFingerprint(address, ca)).toBe(second.leaf.fingerprint256);
  expect(listener.pendingRequests).toBe(2);
  release();
  expect(await overHttp1).toEqual({ text: "done", connection: "close" });
  expect((await overHttp2).join("")).toBe("done");
});

test("clients that send requests back to back on kept connections lose none", async () => {
  const clock = new ManualClock();
  const { address, listener, offer } = listen(() => new Response("done"), clock);
  const clientCount = 4;
  let [isRunning, completed] = [true, 0];
  const clients = Array.from({ length: clientCount }, async () => {
    const agent = new https.Agent({ ca, keepAlive: true });
    for (; isRunning; completed++) expect((await post(address, agent)).text).toBe("done");
    agent.destroy();
  });
  for (const pair of [second, first, second]) {
    const target = completed + 20;
    await eventually("the clients make progress", async () => completed > target);
    offer(pair);
    await eventually("every client is held", async () => listener.pendingRequests === clientCount);
    await clock.advance(RENEWAL_HOLD_MS);
  }
  isRunning = false;
  await Promise.all(clients);
});

test("a stop waits for the requests of a retired server", async () => {
  const clock = new ManualClock();
  const { handle, release } = heldResponses();
  const { address, listener, offer, subscribers } = listen(handle, clock);
  const response = post(address, new https.Agent({ ca }));
  await eventually("the request has arrived", async () => listener.pendingRequests === 1);
  offer(second);
  await clock.advance(RENEWAL_HOLD_MS);

  const stopped = listener.stop(60_000);
  await clock.advance(1000);
  expect(Bun.peek.status(stopped)).toBe("pending");
  release();
  await stopped;
  expect((await response).text).toBe("done");
  expect(subscribers.size).toBe(0);
});

test("a stop closes the connections of a retired server at its deadline", async () => {
  const clock = new ManualClock();
  const { address, listener, offer } = listen((exchange) => {
    suspendIdleTimer({}, exchange);
    return new Promise((resolve) => exchange.request.signal.addEventListener("abort", () => resolve(new Response())));
  }, clock);
  const outcome = post(address, new https.Agent({ ca })).catch((error: NodeJS.ErrnoException) => error.code);
  await eventually("the request has arrived", async () => listener.pendingRequests === 1);
  offer(second);
  await clock.advance(RENEWAL_HOLD_MS);

  const stopped = listener.stop(1000);
  await clock.advance(1000);
  await stopped;
  expect(await outcome).toBe("ECONNRESET");
});

test("a stop during a renewal serves the held requests and leaves the port closed", async () => {
  const clock = new ManualClock();
  const { address, listener, offer } = listen(() => new Response("done"), clock);
  offer(second);
  const response = post(address, new https.Agent({ ca }));
  await eventually("the request is held", async () => listener.pendingRequests === 1);
  await listener.stop(60_000);
  expect((await response).text).toBe("done");
  await clock.advance(RENEWAL_HOLD_MS);
  await expect(servedFingerprint(address, ca)).rejects.toMatchObject({ code: "ECONNREFUSED" });
});

test("a listener that cannot start again reports that it is lost", async () => {
  const clock = new ManualClock();
  const { offer, lost } = listen(() => new Response(), clock);
  offer({ ...first, key: second.key });
  await clock.advance(RENEWAL_HOLD_MS);
  expect(lost.map(String)).toEqual([expect.stringContaining("cannot listen on 127.0.0.1")]);
});
