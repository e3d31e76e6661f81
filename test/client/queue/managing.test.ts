import { describe, expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { PicoClient } from "../../../src/client/index.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { JobRequests } from "../../services/queues/job-requests.ts";

type Send = () => Promise<Response>;
type Fault = (send: Send) => Promise<Response>;

const pass: Fault = (send) => send();
const drop: Fault = () => Promise.reject(new Error("the connection was reset"));
const loseResponse: Fault = (send) => send().then(() => drop(send));
const deny: Fault = async () => Response.json({ error: "permission_denied", message: "the token may not do this" }, { status: 403 });

/** Creates the queue `jobs`. A handle from `withFaults` meets one fault with each of its first requests. */
async function start(cluster: PayloadCluster) {
  const { url } = (await JobRequests.create(cluster)).node;
  const withFaults = (...faults: Fault[]) =>
    new PicoClient({ url, seams: { fetch: (target, init) => (faults.shift() ?? pass)(() => fetch(target, init)) } }).queue("jobs");
  return { url, queue: withFaults(), withFaults };
}

describe("delete", () => {
  test.each<[string, Fault[]]>([
    ["its request is lost", [pass, drop]],
    ["its response is lost", [pass, loseResponse]],
    ["the check before a retry fails once", [pass, drop, drop]],
    ["the queue cannot be described", [deny]],
  ])("succeeds if %s", async (_name, faults) => {
    await using cluster = new PayloadCluster();
    const { queue, withFaults } = await start(cluster);
    expect(await withFaults(...faults).delete()).toBe(true);
    expect(await queue.delete()).toBe(false);
  });

  test("spares a queue that was created again after a lost response", async () => {
    await using cluster = new PayloadCluster();
    const { queue, withFaults } = await start(cluster);
    const createAgain: Fault = async (send) => {
      await send();
      await cluster.clock.advance(5);
      await queue.create();
      await queue.send("new");
      return drop(send);
    };
    expect(await withFaults(pass, createAgain).delete()).toBe(true);
    expect((await queue.describe()).ready).toBe(1);
  });

  test.each<[string, Fault[]]>([
    ["before", [deny, drop]],
    ["after", [pass, drop, deny]],
  ])("is not repeated if the queue cannot be described %s the lost request", async (_name, faults) => {
    await using cluster = new PayloadCluster();
    const { queue, withFaults } = await start(cluster);
    expect(
      await withFaults(...faults)
        .delete()
        .catch((error) => error),
    ).toMatchObject({ isOutcomeUnknown: true, isRetryable: false });
    expect(await queue.delete()).toBe(true);
  });

  test("is not resent by Bun when a kept-alive connection closes", async () => {
    let deletes = 0;
    // After each delete, this server has a new queue.
    const server = createServer((socket) => {
      socket.on("data", (request) => {
        if (request.toString().startsWith("DELETE") && ++deletes === 1) {
          socket.destroy();
          return;
        }
        const body = JSON.stringify({ createdAtMs: deletes });
        socket.write(`HTTP/1.1 200 OK\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
      });
    });
    await once(server.listen(0, "127.0.0.1"), "listening");
    try {
      const { port } = server.address() as AddressInfo;
      expect(await new PicoClient({ url: `http://127.0.0.1:${port}` }).queue("jobs").delete()).toBe(true);
      expect(deletes).toBe(1);
    } finally {
      server.close();
    }
  });
});

test.each(["create", "ensure", "updateSettings"] as const)("%s rejects NaN only as the limit on attempts", async (method) => {
  await using cluster = new PayloadCluster();
  const { queue } = await start(cluster);
  if (method === "create") await queue.delete();
  await expect(queue[method]({ attemptsMax: Number.NaN })).rejects.toThrow("attemptsMax is NaN");
  const status = await queue[method]({ attemptsMax: Number.POSITIVE_INFINITY, rateMax: Number.NaN });
  expect(status).toMatchObject({ attemptsMax: null, rateMax: null });
});

test.each(["create", "ensure", "updateSettings", "describe", "send"] as const)(
  "an outbox statement requires a source that another handle has seen in %s, until the queue is deleted",
  async (method) => {
    await using cluster = new PayloadCluster();
    const { url } = await start(cluster);
    await new PicoClient({ url }).queue("emails").create({ source: "/mail" });
    const client = new PicoClient({ url });
    await client.queue("emails")[method]({});
    expect(() => client.queue("emails").outboxStatement(1)).toThrow('pass { source: "/mail" }');
    await client.queue("emails").delete();
    expect(JSON.stringify(client.queue("emails").outboxStatement(1).values)).toContain("/emails");
  },
);
