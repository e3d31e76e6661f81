/** Tests how a node verifies the certificates of other nodes. */
import { afterAll, expect, test } from "bun:test";
import { createSecureContext } from "node:tls";
import { systemClock } from "../../../src/lib/clock.ts";
import { PeerClient } from "../../../src/protocol/proxy/peer-client.ts";
import { type IssuedCertificate, TestAuthority } from "../../support/certificates.ts";
import { noted } from "../../support/noted-log.ts";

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
  const trust = { current: createSecureContext({ ca: authority.root }), subscribe: () => () => {} };
  const client = new PeerClient(systemClock, () => "secret", { trust, log });
  const route = { kind: "elsewhere", address: `https://127.0.0.1:${server.port}`, node: { nodeId: 2, nodeEpoch: 1 } } as const;
  return {
    ...{ received, lines, trust },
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

test("a peer is reached as soon as its root is trusted", async () => {
  await using peer = connectTo(stranger.issue());
  await expect(peer.send()).rejects.toMatchObject({ code: "unavailable" });
  peer.trust.current = createSecureContext({ ca: stranger.root });
  expect([await peer.send(), await peer.send()]).toEqual(["pong", "pong"]);
});
