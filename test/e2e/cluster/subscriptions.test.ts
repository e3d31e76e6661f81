/** Subscriptions on real processes: across crashes and failover, with HTTPS webhooks, and on data of the release. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { eventually } from "../../support/eventually.ts";
import { describeOnMinio } from "../../support/minio.ts";
import { describeOnPostgres } from "../../support/postgres.ts";
import { outcomeOf, pendingOf, SubscriptionRequests, WebhookReceiver } from "../../support/subscription-requests.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";
import { extractRelease, isReleaseThere } from "../compatibility/release.ts";
import { PostgresCluster } from "./postgres-cluster.ts";
import { program, TestNode } from "./test-node.ts";

setDefaultTimeout(240_000);

const isRequired = process.env.CI !== undefined;
const urlOf = (node: TestNode) => `http://127.0.0.1:${node.ports.durableStreams}`;
const keySetOf = async (node: TestNode) => (await fetch(`${urlOf(node)}/__ds/jwks.json`)).json();

describeOnPostgres("subscriptions in a cluster", (server) => {
  describeOnMinio("on a bucket", (minio) => {
    test("a lease, the cursors and the key survive the loss of their node, and a dead node's records are delivered", async () => {
      const locations = { metadata: server().url(await server().makeDatabase()), storage: minio().uri("/subscriptions") };
      await using cluster = await PostgresCluster.start(locations);
      const [first, second, third] = cluster.nodes;
      using receiver = new WebhookReceiver(() => new Response(null, { status: 202 }));
      const requests = new SubscriptionRequests(urlOf(first), urlOf(second));
      await requests.json("PUT", "", receiver.config());
      await requests.stream("PUT", "events/a", [1, 2]);
      const { wake } = await receiver.call(0);
      const keySet = await keySetOf(first);
      requests.base = urlOf(third);
      expect(await outcomeOf(requests.ack(wake, { acks: [{ stream: "events/a", offset: "1" }], done: false }))).toBe("200");

      await first.process.kill();
      receiver.respond = () => Response.json({ done: true });
      await eventually("the lease is extended", async () => (await requests.ack(wake, { acks: [], done: false })).ok, 120_000);
      await requests.ack(wake, { acks: [] });
      await eventually("the next wake arrives", async () => receiver.calls.at(-1)?.wake.generation === 2);
      const next = receiver.calls.at(-1)?.wake;
      expect(pendingOf(next)).toEqual(["events/a 1-2"]);
      expect(next.callback_url).not.toStartWith(urlOf(first));
      expect(await keySetOf(third)).toEqual(keySet);

      // No request names the subscription from here on.
      receiver.respond = () => new Response(null, { status: 500 });
      await requests.stream("POST", "events/a", [3]);
      await second.process.kill();
      const callCount = receiver.calls.length;
      const isThirdRecord = ({ wake }) => pendingOf(wake)[0]?.endsWith("-3") && wake.callback_url.startsWith(urlOf(third));
      await eventually("the last node delivers the record", async () => receiver.calls.slice(callCount).some(isThirdRecord), 180_000);
    });
  });
});

test.skipIf(!isRequired && Bun.which("openssl") === null)("an HTTPS webhook needs a trusted certificate for its host", async () => {
  await using directory = await makeTemporaryFolder();
  const [key, cert] = [join(directory.path, "key.pem"), join(directory.path, "cert.pem")];
  const names = ["-subj", "/CN=localhost", "-addext", "subjectAltName=DNS:localhost"];
  await Bun.$`openssl req -x509 -newkey rsa:2048 -nodes -days 2 ${names} -keyout ${key} -out ${cert}`.quiet();
  using receiver = new WebhookReceiver(undefined, { key: Bun.file(key), cert: Bun.file(cert) });
  await using trusting = await TestNode.create(undefined, { NODE_EXTRA_CA_CERTS: cert });
  await using other = await TestNode.create();
  await Promise.all([trusting.start(), other.start()]);
  const subscribe = async (node: TestNode, host: string) => {
    const requests = new SubscriptionRequests(urlOf(node));
    await requests.json("PUT", "", receiver.config({ webhook: { url: receiver.url.replace("127.0.0.1", host) } }));
    await requests.stream("PUT", "events/a", [1]);
    return requests;
  };
  for (const requests of [await subscribe(trusting, "127.0.0.1"), await subscribe(other, "localhost")]) {
    await eventually("the delivery fails", async () => (await requests.json("GET")).status === "failed");
    expect((await requests.json("GET")).last_error).toMatch(/cert/i);
  }
  expect(receiver.calls).toEqual([]);
  await subscribe(trusting, "localhost");
  expect(pendingOf((await receiver.call(0)).wake)).toEqual(["events/a 0-1"]);
});

test.skipIf(!isRequired && !isReleaseThere())(
  "a stream that the release stored at a subscription's path stays until it is deleted",
  async () => {
    using release = await extractRelease();
    await using node = await TestNode.create();
    node.program = release.program;
    await node.start();
    const requests = new SubscriptionRequests(urlOf(node));
    await requests.stream("PUT", "__ds/subscriptions/s", ["old"]);
    await node.process.stop();
    node.program = program;
    await node.start();
    expect(await requests.json("GET")).toEqual(["old"]);
    await requests.stream("DELETE", "__ds/subscriptions/s");
    expect(await requests.createPullWake()).toMatchObject({ id: "s", status: "active" });
  },
);
