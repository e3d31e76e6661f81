/** Subscriptions over HTTP: on a single node, and on two, where streams, subscription and requests are not on the same one. */
import { afterAll, beforeAll, describe, expect, setDefaultTimeout, test } from "bun:test";
import { createPublicKey, verify } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { eventually } from "../../../support/eventually.ts";
import { MemoryNode } from "../../../support/memory-node.ts";
import { startSplitCluster } from "../../../support/split-cluster.ts";
import { outcomeOf, pendingOf, SubscriptionRequests, WebhookReceiver } from "../../../support/subscription-requests.ts";

setDefaultTimeout(120_000);

const PULL_WAKE = { type: "pull-wake", pattern: "events/**", wake_stream: "wake" };

/** The function that the docs give to receivers. */
function documentedCheck() {
  const page = readFileSync(join(import.meta.dir, "../../../../docs/guides/subscriptions.md"), "utf8");
  const [source] = /^function isAuthentic[\s\S]*?^}$/m.exec(page) ?? [];
  return new Function("createPublicKey", "verify", `return ${source}`)(createPublicKey, verify);
}

describe.each(["one node", "two nodes"] as const)("%s", (setup) => {
  let first: string;
  let second: string;
  let pico: string;
  let stop: () => Promise<unknown>;

  beforeAll(async () => {
    if (setup === "one node") {
      const node = await MemoryNode.start();
      [first, second, pico, stop] = [node.durableStreams, node.durableStreams, node.pico, () => node[Symbol.asyncDispose]()];
      return;
    }
    // If no node has slots, the balancer leaves each subscription on the node that created it.
    const { owner, other, stop: stopCluster } = await startSplitCluster("redirect", ["--slots", "0"]);
    [first, second, pico, stop] = [other.durableStreamsUrl, owner.durableStreamsUrl, owner.picoUrl, stopCluster];
  });
  afterAll(() => stop());

  /** A request for the subscription on the Pico listener. */
  function sendToPico({ root }: SubscriptionRequests, query: string, method = "GET", body?: object) {
    return fetch(`${pico}/_sys/subscriptions/s?root=${root}&${query}`, { method, body: JSON.stringify(body) });
  }

  test("the Pico listener lists links in pages, or those with the greatest lag", async () => {
    const requests = await subscribe({ ...PULL_WAKE, streams: ["missing/a", "missing/b", "missing/c"] });
    await requests.stream("PUT", "events/z", [1]);
    await requests.stream("PUT", "events/gone", [1]);
    await requests.stream("PUT", "events/y", [1, 2, 3]);
    await requests.stream("PUT", "events/x", [1, 2]);
    await requests.stream("DELETE", "events/gone");
    const read = async (query: string) => (await sendToPico(requests, query)).json();
    const pathsOf = ({ streams }: { streams: { path: string }[] }) => streams.map(({ path }) => path);
    const totals = { streams: 6, pending_streams: 3, lag: 6 };
    await eventually("the totals are known", async () => Bun.deepEquals((await read("limit=1")).totals, totals));

    const pages = [await read("limit=2")];
    while (pages.at(-1).next !== undefined) pages.push(await read(`limit=2&cursor=${pages.at(-1).next}`));
    expect(pages.map(pathsOf)).toEqual([
      ["missing/a", "missing/b"],
      ["missing/c", "events/z"],
      ["events/y", "events/x"],
    ]);
    const byLag = await read("order=lag&limit=2");
    expect([pathsOf(byLag), byLag.totals, byLag.next]).toEqual([["events/y", "events/x"], totals, undefined]);
    const whole = await read("");
    expect(whole).toEqual(await requests.json("GET"));
    expect(pathsOf(whole)).toEqual(pages.flatMap(pathsOf).sort());
    for (const query of ["limit=x", "order=name", "cursor=YQ", `order=lag&cursor=${pages[0].next}`]) {
      expect((await sendToPico(requests, query)).status).toBe(400);
    }
    expect((await sendToPico(requests, "", "PATCH", { webhook: { url: "http://127.0.0.1:1" } })).status).toBe(400);
  });

  test("a webhook moves to another URL, and the records that the previous one has refused follow it", async () => {
    using previous = new WebhookReceiver(() => new Response(null, { status: 503, headers: { "retry-after": "3600" } }));
    using next = new WebhookReceiver();
    const requests = await subscribe(previous.config());
    await requests.stream("PUT", "events/a", [1]);
    await previous.call(0);
    expect((await (await requests.send("PUT", "", next.config())).json()).error.message).toContain("pico subscription set");
    const change = async (body: object) => (await sendToPico(requests, "", "PATCH", body)).status;
    expect(await change({ webhook: { url: "ftp://127.0.0.1" } })).toBe(400);
    expect(await change({ webhook: { url: next.url }, pattern: "other/*" })).toBe(400);
    expect(await change({ webhook: { url: next.url, secret: "s" } })).toBe(400);
    expect(await change({})).toBe(400);
    expect(await change({ webhook: { url: next.url } })).toBe(204);
    expect(pendingOf((await next.call(0)).wake)).toEqual(["events/a 0-1"]);
    expect((await requests.send("PUT", "", next.config())).status).toBe(200);
  });

  /** The subscription runs on the first node. Its streams, and all later requests, are on the second. */
  async function subscribe(config?: object, prepare = async (_: SubscriptionRequests): Promise<unknown> => null) {
    const requests = new SubscriptionRequests(first, second);
    await prepare(requests);
    await (config === undefined ? requests.createPullWake() : requests.json("PUT", "", config));
    requests.base = second;
    return requests;
  }

  test("existing streams start at their tails, and new ones at their beginning", async () => {
    const requests = await subscribe(undefined, (early) => early.stream("PUT", "events/old", [1, 2]));
    expect(await outcomeOf(requests.send("POST", "/claim", { worker: "w" }))).toBe("409 NO_PENDING_WORK");
    await requests.stream("PUT", "other", [1]);
    await requests.stream("POST", "events/old", [3]);
    expect(await requests.wakeEvents(1)).toMatchObject([{ stream: "events/old", generation: 1 }]);
    const wake = await requests.claim();
    expect(pendingOf(wake)).toEqual(["events/old 2-3"]);
    expect(await outcomeOf(requests.ack(wake))).toBe("200");
    await requests.stream("PUT", "events/a:b/caf%C3%A9%3F", [1]);
    const next = await requests.claim();
    expect(pendingOf(next)).toEqual(["events/a:b/caf%C3%A9%3F 0-1"]);
    expect(await (await requests.ack(next)).json()).toEqual({ ok: true, next_wake: false });
  });

  test("an ack may pass the wake's tail but not the stream's, and a wrong one stores nothing", async () => {
    const requests = await subscribe();
    await requests.stream("PUT", "events/a", [1]);
    const wake = await requests.claim();
    const offset = (await requests.stream("POST", "events/a", [2])).headers.get("stream-next-offset");
    const ack = (...acks: object[]) => outcomeOf(requests.ack(wake, { acks, done: false }));
    for (const wrong of [{ offset: "3" }, { offset: "-1" }, { offset: "1", stream: "elsewhere" }]) {
      expect(await ack({ stream: "events/a", offset }, { stream: "events/a", ...wrong })).toBe("409 INVALID_OFFSET");
    }
    expect(pendingOf(await requests.json("GET"))).toEqual(["events/a 0-2"]);
    expect(await ack({ stream: "events/a", offset })).toBe("200");
    expect(await ack({ stream: "events/a", offset: "1" })).toBe("409 INVALID_OFFSET");
    expect(pendingOf(await requests.json("GET"))).toEqual([]);
  });

  test("a token works only for its own wake and subscription", async () => {
    const requests = await subscribe();
    await requests.stream("PUT", "events/a", [1]);
    const released = await requests.claim();
    expect(await outcomeOf(requests.send("POST", "/release", released, { authorization: `Bearer ${released.token}` }))).toBe("204");
    const wake = await requests.claim();
    expect((await requests.wakeEvents(1))[0]?.generation).toBe(1);
    expect(await outcomeOf(requests.ack(released))).toBe("409 FENCED");
    expect(await outcomeOf(requests.ack({ ...wake, token: released.token }))).toBe("409 FENCED");
    expect(await outcomeOf(requests.ack({ ...wake, token: `${wake.wake_id}.forged` }))).toBe("401 TOKEN_INVALID");
    expect(await outcomeOf(requests.send("POST", "/ack", wake))).toBe("401 TOKEN_INVALID");
    await requests.send("DELETE");
    expect(await outcomeOf(requests.ack(wake))).toBe("404 SUBSCRIPTION_NOT_FOUND");
    await requests.createPullWake();
    expect(await outcomeOf(requests.ack(wake))).toBe("401 TOKEN_INVALID");
  });

  test("an ack of a deleted stream does not skip the records of its successor", async () => {
    const requests = await subscribe();
    await requests.stream("PUT", "events/a", [1]);
    const wake = await requests.claim();
    await requests.stream("DELETE", "events/a");
    await requests.stream("PUT", "events/a", [2, 3]);
    await eventually("the new stream is seen", async () => pendingOf(await requests.json("GET")).includes("events/a 0-2"));
    expect(await (await requests.ack(wake)).json()).toEqual({ ok: true, next_wake: true });
    expect(pendingOf(await requests.claim())).toEqual(["events/a 0-2"]);
  });

  test("a stream is linked at its tail, and keeps its cursor while the pattern matches", async () => {
    const requests = await subscribe();
    await requests.stream("PUT", "events/a", [1]);
    await requests.stream("PUT", "manual", [1]);
    expect(await outcomeOf(requests.send("POST", "/streams", { streams: ["events/a", "/manual", "later"] }))).toBe("204");
    await requests.stream("POST", "manual", [2]);
    await requests.stream("PUT", "later", [1]);
    await eventually("all are pending", async () => pendingOf(await requests.json("GET")).join() === "events/a 0-1,later 0-1,manual 1-2");
    const wake = await requests.claim();
    for (const path of ["events%2Fa", "manual", "never/linked"])
      expect(await outcomeOf(requests.send("DELETE", `/streams/${path}`))).toBe("204");
    expect((await requests.json("GET")).streams).toMatchObject([
      { path: "events/a", link_type: "glob", has_pending: true },
      { path: "later", link_type: "explicit" },
    ]);
    // The wake still lists the unlinked stream.
    expect(await (await requests.ack(wake)).json()).toEqual({ ok: true, next_wake: false });
  });

  test("a segment of a topic is listed once its parent is acknowledged", async () => {
    const requests = await subscribe();
    await requests.stream("PUT", "events/t", undefined, { "stream-segments": "1..4" });
    await requests.stream("POST", "events/t", [1]);
    expect((await fetch(`${second}/_sys/topics${requests.root}/events/t`, { method: "POST", body: '{"split": 0}' })).status).toBe(200);
    await requests.stream("POST", "events/t", [2]);
    const seen: unknown[] = [];
    for (const expected of [/^events\/t\?segment=0 0-1$/, /^events\/t\?segment=[12] 0-1$/]) {
      const wake = await requests.claim();
      expect(pendingOf(wake).join()).toMatch(expected);
      seen.push(...(await (await requests.stream("GET", `${wake.streams[0]?.path}&offset=${wake.streams[0]?.acked_offset}`)).json()));
      expect(await outcomeOf(requests.ack(wake))).toBe("200");
    }
    expect(seen).toEqual([1, 2]);
  });

  test("a missing wake stream is reported and retried, and is not linked itself", async () => {
    const requests = await subscribe({ ...PULL_WAKE, pattern: "**" });
    await requests.stream("PUT", "a", [1]);
    await eventually("the failure is shown", async () => (await requests.json("GET")).status === "failed");
    expect((await requests.json("GET")).last_error).toContain(`there is no stream ${requests.root}/wake; create it`);
    await requests.stream("PUT", "wake");
    await requests.wakeEvents(1);
    expect(pendingOf(await requests.claim())).toEqual(["a 0-1"]);
    expect(await requests.json("GET")).toMatchObject({ status: "active", last_error: null });
  });

  test("a webhook is signed, retried with the same wake, and followed by one for later records", async () => {
    using receiver = new WebhookReceiver(() => new Response("down", { status: 500 }));
    const requests = await subscribe(receiver.config());
    await requests.stream("PUT", "events/a", [1]);
    const { wake, rawBody, signature } = await receiver.call(0);
    receiver.respond = async () => {
      receiver.respond = () => Response.json({ done: true });
      await requests.stream("POST", "events/a", [2]);
      return Response.json({ done: true });
    };
    const keySet = await (await fetch(`${second}/__ds/jwks.json`)).json();
    expect([rawBody, `${rawBody} `].map((body) => documentedCheck()(signature, body, keySet))).toEqual([true, false]);
    await eventually("the later record is delivered", async () => receiver.calls.some((call) => call.wake.generation === 2));
    const wakes = receiver.calls.map((call) => call.wake);
    expect(wakes.slice(-2).map(pendingOf)).toEqual([["events/a 0-1"], ["events/a 1-2"]]);
    expect(wakes.at(-2)?.wake_id).toBe(wake.wake_id);
    expect(wake.callback_url).toBe(`${first}${requests.root}/__ds/subscriptions/s/callback`);
  });

  test("the same configuration is confirmed, another is a conflict, and the list has the id", async () => {
    const requests = await subscribe({ ...PULL_WAKE, streams: ["b", "a"] });
    expect(await outcomeOf(requests.send("PUT", "", { ...PULL_WAKE, streams: ["/a", "b", "a"], lease_ttl_ms: 30_000 }))).toBe("200");
    expect(await outcomeOf(requests.send("PUT", "", PULL_WAKE))).toBe("409 SUBSCRIPTION_ALREADY_EXISTS");
    expect(await (await fetch(`${second}${requests.root}/__ds/subscriptions`)).json()).toEqual({ items: ["s"] });
  });

  test("the Pico listener points to the other one, and creates no stream", async () => {
    const response = await fetch(`${pico}/v1/stream/__ds/subscriptions/x`, { method: "PUT", body: JSON.stringify(PULL_WAKE) });
    expect([response.status, (await response.json()).message]).toEqual([400, expect.stringContaining("Durable Streams listener")]);
  });
});

test("invalid requests are rejected with the cause, and create nothing", async () => {
  await using node = await MemoryNode.start();
  const requests = new SubscriptionRequests(node.durableStreams);
  const cases: [unknown, string][] = [
    [[], "must be a JSON object"],
    [{ ...PULL_WAKE, type: "push" }, 'type must be "webhook" or "pull-wake"; it is the string "push"'],
    [{ ...PULL_WAKE, pattern: null }, "needs a pattern"],
    [{ ...PULL_WAKE, pattern: "events/a*" }, "whole segments"],
    [{ ...PULL_WAKE, pattern: "100%" }, "malformed percent escape"],
    [{ ...PULL_WAKE, streams: "a" }, "streams must be a list"],
    [{ ...PULL_WAKE, streams: ["../a"] }, "has a . or .. segment"],
    [{ ...PULL_WAKE, streams: ["a?partition=1"] }, "a topic is linked as a whole"],
    [{ ...PULL_WAKE, streams: Array.from({ length: 10_001 }, (_, index) => `s${index}`) }, "the limit is 10000"],
    [{ ...PULL_WAKE, wake_stream: "http://127.0.0.1/wake" }, "not a URL"],
    [{ ...PULL_WAKE, lease_ttl_ms: 999 }, "from 1000 to 600000"],
    [{ ...PULL_WAKE, type: "webhook" }, "webhook.url must be a URL"],
    [{ ...PULL_WAKE, type: "webhook", webhook: { url: "file:///hook" } }, "webhook.url must be a URL such as"],
  ];
  for (const [body, cause] of cases) expect((await (await requests.send("PUT", "", body)).json()).error.message).toContain(cause);
  expect(await outcomeOf(requests.send("GET"))).toBe("404 SUBSCRIPTION_NOT_FOUND");
  expect(await outcomeOf(requests.send("GET", "/claim"))).toBe("405 METHOD_NOT_ALLOWED");
  expect(await outcomeOf(requests.send("POST", "/other"))).toBe("404 NOT_FOUND");
  expect(await outcomeOf(requests.send("GET", "%ff"))).toBe("400 INVALID_REQUEST");
});
