/** Tests where the token goes and when it is renewed, against scripted responses. */
import { expect, test } from "bun:test";
import { inspect } from "node:util";
import { runInNewContext } from "node:vm";
import { type ClientOptions, DurableStreamsClient, PicoClient, StreamError } from "../../../src/client/index.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const HEAD = { "pico-start-seq": "0", "pico-next-seq": "1" };
const ok = () => new Response(null, { headers: HEAD });
const denied = (status: 401 | 403) =>
  Response.json({ error: status === 401 ? "unauthenticated" : "permission_denied", message: "no" }, { status });
const redirect = (location: string) => new Response(null, { status: 307, headers: { location } });

/** `requests` gets a line for each request: its method, URL and token. */
function scripted(token: ClientOptions["token"], respond: (url: string, token: string | null) => Response, url = "https://a.test") {
  const requests: string[] = [];
  const fetch = async (target: string, { method, headers }: { method: string; headers: Headers }) => {
    const sent = headers.get("authorization")?.replace("Bearer ", "") ?? null;
    requests.push(`${method} ${target} ${sent}`);
    return respond(target, sent);
  };
  const options = { url, token, seams: { fetch, upload: fetch }, retry: { pauseMsMin: 0, pauseMsMax: 0 } };
  return { requests, options, client: new PicoClient(options) };
}

/** Returns t1, t2 and so on. */
function counter(): () => Promise<string> {
  let calls = 0;
  return async () => `t${++calls}`;
}

async function failureOf(call: Promise<unknown>): Promise<StreamError> {
  const error = await call.catch((thrown: unknown) => thrown);
  if (!(error instanceof StreamError)) throw new Error(`expected a StreamError, got ${inspect(error)}`);
  return error;
}

test("concurrent requests share one call of the token function, at first and after a 401", async () => {
  let valid = "t1";
  const { client, requests } = scripted(counter(), (_, token) => (token === valid ? ok() : denied(401)));
  const heads = () => Promise.all([1, 2, 3].map(() => client.stream("/s").head()));
  await heads();
  await heads();
  valid = "t2";
  await heads();
  expect(requests.map((line) => line.split(" ")[2]).join(" ")).toBe("t1 t1 t1 t1 t1 t1 t1 t1 t1 t2 t2 t2");
});

test("an append without a producer is resent after a 401", async () => {
  const { client, requests } = scripted(counter(), (_, token) => (token === "t2" ? ok() : denied(401)));
  await client.stream("/s").append("a");
  expect(requests).toEqual(["POST https://a.test/s t1", "POST https://a.test/s t2"]);
});

test.each([
  ["a fixed token", "t", 401, 1],
  ["a function that repeats its token", () => "t", 401, 1],
  ["a function whose new token is rejected too", counter(), 401, 2],
  ["a function, after a 403", counter(), 403, 1],
] as const)("%s fails without retries", async (_, token, status, count) => {
  const { client, requests } = scripted(token, () => denied(status));
  const code = status === 401 ? "unauthenticated" : "permission_denied";
  expect(await failureOf(client.stream("/s").read())).toMatchObject({ code, status, isRetryable: false, isOutcomeUnknown: false });
  expect(requests.length).toBe(count);
});

test("a token function that throws is retried within the limits", async () => {
  const cause = new Error("the backend is down");
  let calls = 0;
  const flaky = scripted(() => (++calls < 3 ? Promise.reject(cause) : "t"), ok);
  await flaky.client.stream("/s").head();
  expect(flaky.requests).toEqual(["HEAD https://a.test/s t"]);
  const { client } = scripted(() => Promise.reject(cause), ok);
  expect(await failureOf(client.stream("/s").head())).toMatchObject({ code: "unauthenticated", cause, facts: { attempts: 16 } });
  expect(await failureOf(client.stream("/s").append("a"))).toMatchObject({ code: "unauthenticated", isOutcomeUnknown: false });
});

test("a token function that hangs times out, can be aborted, and is called again", async () => {
  const clock = new ManualClock();
  let calls = 0;
  const { options } = scripted(() => (++calls < 3 ? new Promise<string>(() => undefined) : "t"), ok);
  const stream = new PicoClient({ ...options, seams: { ...options.seams, clock } }).stream("/s");
  const timedOut = failureOf(stream.append("a"));
  await clock.advance(65_000);
  expect(await timedOut).toMatchObject({ code: "unauthenticated", isOutcomeUnknown: false });
  const stopping = new AbortController();
  const aborted = stream.head({ signal: stopping.signal }).catch((reason: unknown) => reason);
  stopping.abort("stop");
  expect(await aborted).toBe("stop");
  expect((await stream.head()).tail).toBe(1);
});

test("an unusable token is reported without quoting it", async () => {
  for (const token of ["sec\nret", () => "sec\nret", () => ({ token: "secret" }) as unknown as string]) {
    const error = await failureOf(scripted(token, ok).client.stream("/s").head());
    expect([error.isRetryable, inspect(error)]).toEqual([false, expect.not.stringMatching(/sec\s*ret|sec\\nret/)]);
  }
});

test("a redirect gets the client's token instead of its own, and a renewed one after a 401", async () => {
  const { client, requests } = scripted(counter(), (url, token) => {
    if (url.startsWith("https://a.test")) return redirect("https://b.test/s?x=a%20b&access_token=hop");
    return token === "t2" ? ok() : denied(401);
  });
  await client.stream("/s").head();
  expect(requests).toEqual(["HEAD https://a.test/s t1", "HEAD https://b.test/s?x=a%20b t1", "HEAD https://b.test/s?x=a%20b t2"]);
});

test.each([["t"], [undefined]])("errors do not show the token of a redirect (client token: %p)", async (token) => {
  const location = "https://b.test/s?access_token=hop-token";
  const broken = (url: string) => {
    if (url.startsWith("https://a.test")) return redirect(location);
    throw Object.assign(new Error(`failed fetching "${url}"`), { path: url, code: "ECONNRESET" });
  };
  // Under Jest, the errors of `fetch` come from another realm.
  const foreign = (url: string) => {
    if (url.startsWith("https://a.test")) return redirect(location);
    throw runInNewContext("new Error(message)", { message: `failed fetching "${url}"` });
  };
  for (const respond of [broken, foreign, () => redirect(location), () => redirect(location.replace("https", "http"))]) {
    const error = await failureOf(scripted(token, respond).client.stream("/s").head());
    expect(inspect(error, { depth: 9 })).toMatch(/^(?!.*hop-token).*b\.test/s);
  }
});

test("a token function is not used on a redirect from https to http", async () => {
  const { client, requests } = scripted(counter(), () => redirect("http://b.test/s"));
  expect([(await failureOf(client.stream("/s").head())).code, requests.length]).toEqual(["redirect", 1]);
});

test("a producer does not take a denial for fencing, in either protocol", async () => {
  const { client, options, requests } = scripted("t", () => denied(403));
  const durable = new DurableStreamsClient(options).stream("/s", { contentType: "text/plain" });
  for (const producer of [client.stream("/s").producer({ id: "p", claim: true }), durable.producer({ id: "p", isShared: true })]) {
    await producer.write("a");
    expect((await failureOf(producer.flush())).code).toBe("permission_denied");
  }
  expect(requests.length).toBe(2);
});

test("a long poll continues if a renewed token also expires during the wait", async () => {
  let reads = 0;
  const { options } = scripted(counter(), (url) => {
    if (url.includes("long-poll")) return denied(401);
    const headers = { "stream-next-offset": `${++reads}`, "stream-up-to-date": "true", "stream-closed": `${reads === 3}` };
    return new Response(`${reads}`, { headers });
  });
  const client = new DurableStreamsClient({ ...options, seams: { ...options.seams, clock: new ManualClock() } });
  expect((await Array.fromAsync(client.stream("/s").follow())).map((page) => page.text())).toEqual(["1", "2", "3"]);
});

const SHA256_OF_A = "ca978112ca1bbdcafac231b39a23dc4da786eff8147c4e72b9807785afee48bb";
const REFERENCE = { url: "/_sys/payloads/x", size: 1, sha256: SHA256_OF_A, contentType: "text/plain" };
const PRESIGNED = "http://bucket.test/x?X-Amz-Signature=secret";

test("a download sends the token to the node, but not to the store or to a URL from a record", async () => {
  const { client, requests } = scripted(counter(), (url, token) => {
    if (url === PRESIGNED) return new Response("a");
    return token === "t2" ? redirect(PRESIGNED) : denied(401);
  });
  expect(await client.payload(REFERENCE).bytes()).toEqual(Uint8Array.of(97));
  expect(requests.slice(1)).toEqual(["GET https://a.test/_sys/payloads/x t2", `GET ${PRESIGNED} null`]);
  for (const url of ["https://b.test/_sys/payloads/x", "//b.test/_sys/payloads/x", "@b.test/_sys/payloads/x"]) {
    expect(() => client.payload({ ...REFERENCE, url })).toThrow("is not the URL of a payload");
  }
});

test.each([
  [PRESIGNED, {}, [`PUT ${PRESIGNED} null`]],
  ["https://b.test/_sys/payloads/x", { "pico-payload": "k" }, ["t1", "t2"].map((token) => `PUT https://a.test/_sys/payloads/x ${token}`)],
])("an upload to %s carries the token only to the client's own URL", async (url, headers, expected) => {
  const { client, requests } = scripted(counter(), (target, token) => {
    if (target.endsWith("/_sys/payloads")) return Response.json({ ticket: "k", upload: { url, headers } });
    return target.endsWith("/x") && token === "t1" ? denied(401) : ok();
  });
  await client.stream("/s").appendPayload(new Blob(["a"]));
  expect(requests.slice(0, -1)).toEqual(["POST https://a.test/_sys/payloads t1", ...expected]);
});

test("a rejected certificate means that an append was not sent", async () => {
  const code = "UNABLE_TO_VERIFY_LEAF_SIGNATURE";
  for (const error of [
    Object.assign(new Error("x"), { code }),
    new Error("fetch failed", { cause: Object.assign(new Error("x"), { code }) }),
  ]) {
    const { client } = scripted("t", () => {
      throw error;
    });
    const message = "POST https://a.test/s: the server's certificate is not trusted; nothing was stored by this request";
    expect(await failureOf(client.stream("/s").append("a"))).toMatchObject({ code: "transport", isOutcomeUnknown: false, message });
  }
});

test("a signed URL has the encoded name, the start and the token", async () => {
  const { client, options } = scripted("t", () => Response.json({ token: "j.w.t", expiresAtMs: 5 }), "https://a.test/pico/");
  const durable = new DurableStreamsClient(options);
  const signed = await Promise.all([
    client.signedUrl("a b?"),
    client.signedUrl("/s", { from: "tail", publicUrl: "https://public.test/" }),
    client.signedUrl("/s", { from: 7 }),
    client.signedUrl("/s", { from: "p+1" }),
    durable.signedUrl("/s"),
    durable.signedUrl("/s", { from: { last: 3 } }),
  ]);
  expect(signed.map(({ url }) => url.replace("live=sse&access_token=j.w.t", "…"))).toEqual([
    "https://a.test/pico/a%20b%3F?…",
    "https://public.test/s?seq=now&…",
    "https://a.test/pico/s?seq=7&…",
    "https://a.test/pico/s?position=p%2B1&…",
    "https://a.test/pico/s?offset=-1&…",
    "https://a.test/pico/s?offset=-1&last=3&…",
  ]);
  expect((await failureOf(client.sign({ streams: [{ prefix: "" }] }))).code).toBe("bad_request");
});
