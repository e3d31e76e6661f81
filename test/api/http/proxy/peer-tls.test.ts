/** Tests how a node verifies the certificates of other nodes. */
import { afterAll, expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { createSecureContext } from "node:tls";
import { RequestForwarder } from "../../../../src/api/http/proxy/forwarder.ts";
import { PeerClient } from "../../../../src/api/http/proxy/peer-client.ts";
import { openExchange } from "../../../../src/api/http/server/exchange.ts";
import { ForwardHeaders } from "../../../../src/api/http/server/forward-headers.ts";
import { RequestBodies } from "../../../../src/api/http/server/request-body.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { type IssuedCertificate, TestAuthority } from "../../../support/certificates.ts";
import { noted } from "../../../support/noted-log.ts";

const [authority, stranger] = [new TestAuthority(), new TestAuthority()];
afterAll(() => {
  for (const one of [authority, stranger]) one[Symbol.dispose]();
});

function connectTo(certificate: IssuedCertificate | null) {
  const received: string[] = [];
  const server = Bun.serve({
    hostname: "127.0.0.1",
    port: 0,
    ...(certificate === null ? {} : { tls: { cert: certificate.cert, key: certificate.key } }),
    async fetch(request) {
      received.push(await request.text());
      return new Response("pong");
    },
  });
  const { log, lines } = noted();
  const trust = { current: { secureContext: createSecureContext({ ca: authority.root }) } };
  const client = new PeerClient(systemClock, () => "secret", { trust, log });
  const route = { kind: "elsewhere", address: `https://127.0.0.1:${server.port}`, node: { nodeId: 2, nodeEpoch: 1 } } as const;
  return {
    ...{ received, lines, trust, route },
    send: async () => Buffer.from(await client.send(route, Buffer.from("ping"), new AbortController().signal)).toString(),
    async [Symbol.asyncDispose]() {
      client.close();
      await server.stop(true);
    },
  };
}

test.each<[string, () => IssuedCertificate | null, RegExp]>([
  ["an unknown authority", () => stranger.issue(), /^node 2 cannot be reached .*is not trusted.*--tls-ca/],
  ["another host's certificate", () => authority.issue({ names: "DNS:pico.example" }), /does not name its advertised host/],
  ["no TLS", () => null, /advertises https but does not use TLS/],
])("a peer with %s receives nothing, and the cause is logged once", async (_, issue, message) => {
  await using peer = connectTo(issue());
  for (let attempt = 0; attempt < 3; attempt++) await expect(peer.send()).rejects.toThrow(message);
  expect(peer.received).toEqual([]);
  expect(peer.lines.map(({ text }) => text)).toEqual(["warn: TLS handshake with peer failed"]);
});

test("a peer is reached as soon as its root is trusted, and no longer once it is not", async () => {
  await using peer = connectTo(stranger.issue());
  await expect(peer.send()).rejects.toMatchObject({ code: "unavailable" });
  peer.trust.current = { secureContext: createSecureContext({ ca: stranger.root }) };
  expect([await peer.send(), await peer.send()]).toEqual(["pong", "pong"]);
  peer.trust.current = { secureContext: createSecureContext({ ca: authority.root }) };
  await expect(peer.send()).rejects.toThrow("is not trusted");
});

test("an append whose connection is reset during the handshake is forwarded on a second one", async () => {
  await using peer = connectTo(authority.issue());
  let connectionCount = 0;
  const gate = createServer((socket) => {
    socket.on("error", () => {});
    if (++connectionCount === 1) socket.resetAndDestroy();
    else socket.pipe(connect(Number(new URL(peer.route.address).port), "127.0.0.1").on("error", () => {})).pipe(socket);
  });
  await once(gate.listen(0, "127.0.0.1"), "listening");
  const stopping = new AbortController();
  const forwarder = new RequestForwarder({
    marks: new ForwardHeaders(() => "secret"),
    router: { isLost: () => false },
    bodies: new RequestBodies(1024),
    clock: systemClock,
    log: noted().log,
    longPollSeconds: 25,
    stopping: stopping.signal,
    trust: peer.trust,
  });
  try {
    const exchange = openExchange(new Request("https://edge/s", { method: "POST", body: "record" }), null);
    const response = await forwarder.forward(exchange, {
      ...peer.route,
      address: `https://127.0.0.1:${(gate.address() as AddressInfo).port}`,
    });
    expect([await response.text(), peer.received, connectionCount]).toEqual(["pong", ["record"], 2]);
  } finally {
    stopping.abort();
    gate.close();
  }
});

test("the certificate for a relayed request must name the peer, whichever host the client has asked for", async () => {
  const relayTo = async (certificate: IssuedCertificate): Promise<string> => {
    await using peer = connectTo(certificate);
    const forwarder = new RequestForwarder({
      marks: new ForwardHeaders(() => "secret"),
      router: { isLost: () => false },
      bodies: new RequestBodies(1000),
      clock: systemClock,
      log: noted().log,
      longPollSeconds: 25,
      stopping: new AbortController().signal,
      trust: peer.trust,
    });
    return (await forwarder.relay(openExchange(new Request("https://pico.example/s"), null), peer.route)).text();
  };
  expect(await relayTo(authority.issue())).toBe("pong");
  await expect(relayTo(authority.issue({ names: "DNS:pico.example" }))).rejects.toThrow("does not name its advertised host");
});
