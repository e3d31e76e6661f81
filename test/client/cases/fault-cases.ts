/** Faults between client and server: a proxy that breaks single requests, and a server that is killed. */
import {
  DurableStreamsClient,
  type Fetch,
  PicoClient,
  type PicoProducer,
  type PicoRecord,
  type PicoStream,
  type RetryPause,
  type StreamError,
} from "../../../src/client/index.ts";
import { equal, isTrue } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import { type Fault, type FaultRule, PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError, take, WAIT_MS_MAX } from "../client-suite.ts";
import { HELD_TIMEOUT_MS, HeldTimeouts } from "../held-timeouts.ts";
import { InstantClock, instantSeams } from "../instant-clock.ts";

/** Short, so that each kill comes while the producer is still writing. */
const KILL_POLL_MS = 5;

/** Injects the fault into the first matching request only. */
function once(fault: Fault, matches: (method: string, target: string) => boolean): FaultRule {
  let isDone = false;
  return ({ method, target }) => {
    if (isDone || !matches(method, target)) return PASS;
    isDone = true;
    return fault;
  };
}

const isPost = (method: string): boolean => method === "POST";
const isGet = (method: string): boolean => method === "GET";
const redirectTo = (location: string, status = 307): Fault => ({ kind: "answer", status, headers: { location } });
const BUSY: Fault = { kind: "answer", status: 503, headers: { "retry-after": "7" }, body: '{"error":"unavailable","message":"later"}' };
/** The response of a gateway with service discovery while it has no backend. */
const NO_ROUTE: Fault = { kind: "answer", status: 404, headers: { "content-type": "text/plain" }, body: "404 page not found\n" };

const texts = (records: readonly PicoRecord[]) => records.map((record) => record.text());

export const faultCases: readonly ClientCase[] = [
  {
    name: "fault: a read is retried if its body is truncated",
    async run({ pico, name, proxy }) {
      const body = "x".repeat(20_000);
      await pico.stream(name).create({ body });
      const faulty = await proxy("pico", once({ kind: "cut", bodyBytes: 100 }, isGet));
      const page = await new PicoClient({ url: faulty.url }).stream(name).read();
      equal(texts(page.records), [body], "record");
      equal(faulty.requests.length, 2, "requests");
    },
  },
  {
    name: "fault: an append whose response is lost has an unknown outcome and is not retried",
    async run({ pico, durable, name, proxy }) {
      const stream = pico.stream(name);
      await stream.create();
      const faulty = await proxy("pico", () => ({ kind: "lose-answer" }));
      const error = await expectError(new PicoClient({ url: faulty.url }).stream(name).append("a"), "unknown_outcome");
      equal([error.status, error.isRetryable, error.isOutcomeUnknown, error.wireCode], [null, false, true, null], "error details");
      const other = await proxy("durable", once({ kind: "lose-answer" }, isPost));
      await expectError(new DurableStreamsClient({ url: other.url }).stream(name).append("b"), "unknown_outcome");
      equal([faulty.requests.length, other.requests.filter(({ method }) => method === "POST").length], [1, 1], "requests");
      equal(texts((await stream.read()).records), ["a", "b"], "each was written once");
      equal((await durable.stream(name).read()).text(), "ab", "over the other protocol");
    },
  },
  {
    name: "fault: a write has an unknown outcome if a gateway strips the response headers",
    async run({ pico, durable, name, proxy }) {
      await pico.stream(name).create({ contentType: "text/plain" });
      const stripped: Fault = { kind: "answer", status: 200 };
      const [one, other] = [await proxy("pico", () => stripped), await proxy("durable", () => stripped)];
      const stream = new PicoClient({ url: one.url }).stream(name);
      const same = new DurableStreamsClient({ url: other.url }).stream(name, { contentType: "text/plain" });
      const writes = [
        () => stream.create(),
        () => stream.append("a"),
        () => stream.trim(1),
        () => stream.close(),
        () => stream.producer({ id: "p" }).append("a"),
        () => same.create(),
        () => same.append("a"),
        () => same.close(),
        () => same.producer({ id: "p" }).append("a"),
      ];
      for (const write of writes) equal((await expectError(write(), "malformed_answer")).isOutcomeUnknown, true, String(write));
      equal((await expectError(stream.head(), "malformed_answer")).isOutcomeUnknown, false, "a read");
      equal((await durable.stream(name).head()).isClosed, false, "the proxies passed nothing on");
    },
  },
  {
    name: "fault: a producer retries with the same sequence number, and each record is written once",
    async run({ pico, name, proxy }) {
      for (const fault of [{ kind: "lose-answer" }, { kind: "drop" }, { kind: "cut", bodyBytes: 0 }] as const) {
        const stream = pico.stream(`${name}/${fault.kind}`);
        await stream.create();
        let posts = 0;
        // Every second request.
        const faulty = await proxy("pico", ({ method }) => (isPost(method) && posts++ % 2 === 0 ? fault : PASS));
        const producer = new PicoClient({ url: faulty.url }).stream(stream.name).producer({ id: "p" });
        for (const record of ["a", "b", "c"]) await producer.append(record);
        await producer.close({ closeStream: true });
        equal(texts((await stream.read()).records), ["a", "b", "c"], fault.kind);
        const seqs = faulty.requests.map(({ headers }) => headers["pico-producer-seq"]);
        isTrue(
          seqs.every((seq, index) => index === 0 || Number(seq) - Number(seqs[index - 1]) <= 1),
          `${fault.kind}: sequences in order`,
        );
        equal((await stream.head()).isClosed, true, `${fault.kind}: closed`);
      }
    },
  },
  {
    name: "fault: the ack of a duplicate has no record position",
    async run({ pico, durable, name, proxy }) {
      await pico.stream(name).create();
      const faulty = await proxy("pico", once({ kind: "lose-answer" }, isPost));
      const ack = await new PicoClient({ url: faulty.url }).stream(name).producer({ id: "p" }).append("a");
      equal([ack.seq, ack.timestampMs, ack.producerSeq], [null, null, 0], "pico");
      const other = await proxy("durable", once({ kind: "lose-answer" }, isPost));
      const { next } = await new DurableStreamsClient({ url: other.url }).stream(name).producer({ id: "q" }).append("b");
      equal(next, (await durable.stream(name).head()).tail, "durable");
      equal((await durable.stream(name).read()).text(), "ab", "once");
    },
  },
  {
    name: "fault: create, close, trim and delete are retried after a lost response",
    async run({ pico, name, proxy }) {
      const faulty = await proxy("pico", (_request, index) => (index % 2 === 0 ? { kind: "lose-answer" } : PASS));
      const stream = new PicoClient({ url: faulty.url }).stream(name);
      equal((await stream.create()).isNew, false, "the retry found it existing");
      await pico.stream(name).append(["a", "b"]);
      equal(await stream.trim(1), { start: 1 }, "trim");
      equal((await stream.close()).isClosed, true, "close");
      equal(await stream.delete(), true, "the first attempt deleted it");
      equal(faulty.requests.length, 8, "requests");
      await expectError(pico.stream(name).head(), "not_found");
    },
  },
  {
    name: "fault: a retried delete that finds no stream returns true after a 500 and false after a 503",
    async run({ name, proxy }) {
      const open: Fault = { kind: "answer", status: 500, body: '{"error":"unknown_outcome","message":"not known yet"}' };
      for (const [first, isDeleted] of [[open, true] as const, [BUSY, false] as const]) {
        const faulty = await proxy("pico", (_request, index) => (index === 0 ? first : PASS));
        const stream = new PicoClient({ url: faulty.url, seams: instantSeams(new InstantClock()) }).stream(name);
        equal(await stream.delete(), isDeleted, `after ${first.kind === "answer" ? first.status : ""}`);
        equal(faulty.requests.length, 2, "requests");
      }
    },
  },
  {
    name: "fault: after a Durable Streams 500, a write has an unknown outcome and only a producer retries",
    async run({ durable, name, proxy }) {
      await durable.stream(name).create();
      const failure: Fault = { kind: "answer", status: 500, body: "the write-ahead log took nothing for 10 s" };
      const seams = instantSeams(new InstantClock());
      const faulty = await proxy("durable", once(failure, isPost));
      const stream = new DurableStreamsClient({ url: faulty.url, seams }).stream(name);
      await stream.producer({ id: "p" }).append("a");
      equal(faulty.requests.filter(({ method }) => isPost(method)).length, 2, "a producer's requests");
      const failing = await proxy("durable", ({ method }) => (method === "HEAD" ? PASS : failure));
      const other = new DurableStreamsClient({ url: failing.url, seams }).stream(name);
      const append = await expectError(other.append("b"), "unknown_outcome");
      equal([append.status, append.isRetryable, append.isOutcomeUnknown], [500, false, true], "an append");
      const read = await expectError(other.read(), "internal");
      equal([read.status, read.isRetryable, read.isOutcomeUnknown], [500, false, false], "a read");
      equal((await durable.stream(name).read()).text(), "a", "stored data");
    },
  },
  {
    name: "fault: after a 503 the client honours Retry-After and does not keep a plain append waiting for a long one",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create();
      const clock = new InstantClock();
      const busy = await proxy("pico", (_request, index) => (index < 2 ? BUSY : PASS));
      const stream = new PicoClient({ url: busy.url, seams: instantSeams(clock) }).stream(name);
      equal((await stream.head()).tail, 0, "head");
      equal(clock.pauses, [7000, 7000], "pauses");
      const closed = await proxy("pico", () => BUSY);
      const other = new PicoClient({ url: closed.url, seams: instantSeams(clock) }).stream(name);
      const error = await expectError(other.append("a"), "unavailable");
      equal([error.facts, error.isRetryable, error.isOutcomeUnknown], [{ retryAfterMs: 7000 }, true, false], "an append");
      equal(closed.requests.length, 1, "not repeated");
      await expectError(other.producer({ id: "p" }).append("a"), "unavailable");
      isTrue(closed.requests.length > 2, "a producer's is repeated");
    },
  },
  {
    name: "fault: a write has an unknown outcome after a 503 from a gateway",
    async run({ name }) {
      const own = '{"error":"unavailable","message":"later"}';
      const responses: readonly [body: string, headers: Record<string, string>, isOutcomeUnknown: boolean][] = [
        ["upstream connect error or disconnect/reset before headers. reset reason: connection termination", {}, true],
        ["<html>Service Unavailable</html>", { "retry-after": "1" }, true],
        [own, {}, true],
        [own, { "retry-after": "1" }, false],
      ];
      for (const [body, headers, isOutcomeUnknown] of responses) {
        const fetch: Fetch = async () => new Response(body, { status: 503, headers });
        const options = { url: "http://any.example", seams: { fetch }, retry: { attemptsMax: 1 } };
        // Without a content type, this handle would first send a HEAD request, which is a read.
        const durable = new DurableStreamsClient(options).stream(name, { contentType: "text/plain" });
        for (const stream of [new PicoClient(options).stream(name), durable]) {
          const append = await expectError(stream.append("a"), "unavailable");
          equal([append.isOutcomeUnknown, append.isRetryable], [isOutcomeUnknown, !isOutcomeUnknown], `an append: ${body}`);
          const read = await expectError(stream.head(), "unavailable");
          equal([read.isOutcomeUnknown, read.isRetryable], [false, true], `a read: ${body}`);
        }
      }
    },
  },
  {
    name: "fault: retries are limited in count and time, and the error reports the attempts",
    async run({ name, proxy }) {
      const clock = new InstantClock();
      const down = await proxy("pico", () => ({ kind: "drop" }));
      const options = { url: down.url, seams: instantSeams(clock) };
      const pauses: RetryPause[] = [];
      const onPause = (pause: RetryPause) => pauses.push(pause);
      const byCount = await expectError(
        new PicoClient({ ...options, retry: { attemptsMax: 4, onPause } }).stream(name).head(),
        "transport",
      );
      equal(
        pauses.map(({ failures, error }) => [failures, error.code]),
        [1, 2, 3].map((failures) => [failures, "transport"]),
        "each pause is reported",
      );
      equal([byCount.facts, down.requests.length], [{ attempts: 4 }, 4], "number");
      equal(clock.pauses, [50, 100, 200], "back-off");
      const byTime = await expectError(
        new PicoClient({ ...options, retry: { attemptsMax: 1000, totalMs: 1000 } }).stream(name).head(),
        "transport",
      );
      equal(byTime.facts, { attempts: 5 }, "50 + 100 + 200 + 400 ms, and 800 more would be too late");
      const never = await expectError(new PicoClient({ ...options, retry: { attemptsMax: 1 } }).stream(name).head(), "transport");
      equal([never.facts, never.isRetryable], [{}, true], "none");
      const late = await proxy("pico", () => ({ kind: "answer", status: 503, headers: { "retry-after": "61" } }));
      const soon = await expectError(new PicoClient({ url: late.url, seams: instantSeams(clock) }).stream(name).head(), "unavailable");
      equal([soon.facts, late.requests.length], [{ retryAfterMs: 61_000 }, 1], "a wait that is too long is not begun");
    },
  },
  {
    name: "fault: an append fails with a known outcome if the connection is refused",
    notInBrowser: "a browser does not distinguish a refused connection from a broken one",
    async run({ name, ownServer }) {
      const server = await ownServer();
      await server.kill();
      const error = await expectError(new PicoClient({ url: server.picoUrl }).stream(name).append("a"), "transport");
      equal([error.isRetryable, error.isOutcomeUnknown], [true, false], "error details");
    },
  },
  {
    name: "fault: a request times out if the server does not respond",
    async run({ name, proxy }) {
      const silent = await proxy("pico", () => ({ kind: "hang" }));
      const client = new PicoClient({ url: silent.url, timeoutMs: 100, retry: { attemptsMax: 2 } });
      equal((await expectError(client.stream(name).head(), "transport")).facts, { attempts: 2 }, "attempts");
      equal((await expectError(client.stream(name).append("a"), "unknown_outcome")).isOutcomeUnknown, true, "an append");
    },
  },
  {
    name: "fault: a long poll that outlasts the client's timeout returns an empty page, not an error",
    async run({ pico, name, proxy }) {
      const clock = new HeldTimeouts();
      let timeouts = 0;
      const holding = (protocol: "pico" | "durable") =>
        proxy(protocol, ({ target }) => {
          if (!target.includes("live=long-poll")) return PASS;
          timeouts += 1;
          clock.expire();
          return { kind: "hang" };
        });
      const stream = pico.stream(name);
      await stream.create({ body: "a" });
      // Disable retries.
      const options = { timeoutMs: HELD_TIMEOUT_MS, seams: { clock }, retry: { attemptsMax: 1 } };
      const waiting = new PicoClient({ ...options, url: (await holding("pico")).url }).stream(name);
      const page = await waiting.read({ from: 1, wait: true });
      equal([page.records.length, page.next, page.isUpToDate], [0, 1, true], "pico");
      const other = new DurableStreamsClient({ ...options, url: (await holding("durable")).url }).stream(name);
      const { next } = await other.read();
      const chunk = await other.read({ from: next, wait: true });
      equal([chunk.bytes.length, chunk.next, chunk.isUpToDate], [0, next, true], "durable");
      equal(timeouts, 2, "both reads timed out");
      const following = take(waiting.records({ from: 1 }), 1);
      await Promise.race([following, eventually(() => timeouts >= 4, WAIT_MS_MAX)]);
      await stream.append("b");
      equal((await following)[0]?.text(), "b", "a live read continues");
    },
  },
  {
    name: "fault: a redirect is followed with method, body and credential, on every hop",
    notInBrowser: "a browser follows redirects itself, and sends a null origin after one to a third origin",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create();
      const owner = await proxy("pico", () => PASS);
      for (const status of [307, 308]) {
        const middle = await proxy("pico", ({ target }) => redirectTo(owner.url + target, status));
        const first = await proxy("pico", ({ target }) => redirectTo(middle.url + target, status));
        const stream = new PicoClient({ url: first.url, token: "secret" }).stream(name);
        await stream.append(`via ${status}`);
        for (const { requests } of [first, middle, owner]) {
          equal([requests.at(-1)?.method, requests.at(-1)?.headers.authorization], ["POST", "Bearer secret"], "a hop");
        }
      }
      equal(texts((await pico.stream(name).read()).records), ["via 307", "via 308"], "records");
      const first = await proxy("pico", ({ target }) => redirectTo(owner.url + target));
      const page = await new PicoClient({ url: first.url }).stream(name).read({ from: 1 });
      equal([page.records.length, owner.requests.at(-1)?.headers.authorization], [1, undefined], "no credential where none is given");
    },
  },
  {
    name: "fault: a redirect within the same origin is followed with method, body and credential",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create();
      // A browser sends the first request twice: once with manual redirects, which hides the target, and once to follow it.
      const moving = await proxy("pico", ({ target }) => (target.includes("moved=1") ? PASS : redirectTo(`${target}?moved=1`)));
      await new PicoClient({ url: moving.url, token: "secret" }).stream(name).append("a");
      equal(texts((await pico.stream(name).read()).records), ["a"], "records");
      const { method, target, headers } = moving.requests.at(-1) ?? {};
      equal([method, target, headers?.authorization], ["POST", `${name}?moved=1`, "Bearer secret"], "the last request");
    },
  },
  {
    name: "fault: a redirect to a server that allows every origin is followed, from web pages too",
    async run({ name, proxy, ownServer }) {
      const owner = await ownServer(["--cors-origin", "*"]);
      const stream = new PicoClient({ url: owner.picoUrl }).stream(name);
      await stream.create();
      const first = await proxy("pico", ({ target }) => redirectTo(owner.picoUrl + target));
      const redirected = new PicoClient({ url: first.url }).stream(name);
      await redirected.append("a", { close: true });
      equal(await collect(redirected, "sse"), ["a"], "live");
      equal(texts((await redirected.read()).records), ["a"], "records");
    },
  },
  {
    name: "fault: a redirect loop fails after five hops and lists them; invalid redirects are rejected",
    notInBrowser: "a browser follows redirects itself, with its own limit, and does not list them",
    async run({ name, proxy }) {
      const circle = await proxy("pico", ({ target }) => redirectTo(target));
      const error = await expectError(new PicoClient({ url: circle.url }).stream(name).append("a"), "redirect");
      equal([circle.requests.length, error.facts.hops?.length, error.isOutcomeUnknown], [6, 7, false], "hops");
      const moved = await proxy("pico", () => redirectTo("/other", 302));
      equal((await expectError(new PicoClient({ url: moved.url }).stream(name).head(), "request_failed")).status, 302, "302");
      const nowhere = await proxy("pico", () => ({ kind: "answer", status: 307 }));
      await expectError(new PicoClient({ url: nowhere.url }).stream(name).head(), "redirect");
      const odd = await proxy("pico", () => redirectTo("ftp://127.0.0.1/"));
      await expectError(new PicoClient({ url: odd.url }).stream(name).head(), "redirect");
    },
  },
  {
    name: "fault: a producer and a read outlast a redirect loop between nodes that disagree about the owner",
    notInBrowser: "a browser follows redirects itself, with its own limit",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create();
      let redirectsLeft = 15;
      const lagging = await proxy("pico", ({ target }) => (redirectsLeft-- > 0 ? redirectTo(target) : PASS));
      const stream = new PicoClient({ url: lagging.url }).stream(name);
      await stream.producer({ id: "p" }).append("a");
      redirectsLeft = 15;
      equal(texts((await stream.read()).records), ["a"], "records");
    },
  },
  {
    name: "fault: if the stream's owner is unreachable, the error names it and the node that redirected",
    async run({ name }) {
      const fetch: Fetch = async (url) => {
        if (url.startsWith("http://owner.example")) throw Object.assign(new Error("connection refused"), { code: "ECONNREFUSED" });
        return new Response(null, { status: 307, headers: { location: `http://owner.example${name}` } });
      };
      const client = new PicoClient({ url: "http://any.example", seams: instantSeams(new InstantClock(), fetch) });
      const { message } = await expectError(client.stream(name).head(), "transport");
      const expected = `HEAD http://owner.example${name} (via http://any.example${name}): connection refused`;
      equal(message.slice(0, expected.length), expected, "message");
    },
  },
  {
    name: "fault: a server or redirect URL with a password is rejected without revealing the password",
    async run({ name }) {
      for (const url of ["http://user:secret@any.example", "http://:secret@any.example", "user:secret@any.example"]) {
        const error = await expectError(
          Promise.resolve().then(() => new PicoClient({ url })),
          "bad_request",
        );
        isTrue(error.message.includes("any.example") && !error.message.includes("secret"), error.message);
      }
      const fetch: Fetch = async () => new Response(null, { status: 307, headers: { location: "http://user:secret@owner.example/s" } });
      const error = await expectError(new PicoClient({ url: "http://any.example", seams: { fetch } }).stream(name).head(), "redirect");
      isTrue(error.message.includes("owner.example") && !`${error.message}${error.facts.hops}`.includes("secret"), error.message);
    },
  },
  {
    name: "fault: a token is not sent on a redirect from https to http",
    async run({ name }) {
      const requested: string[] = [];
      const fetch: Fetch = async (url) => {
        requested.push(url);
        return new Response(null, { status: 307, headers: { location: "http://elsewhere.example/s" } });
      };
      const seams = instantSeams(new InstantClock(), fetch);
      await expectError(new PicoClient({ url: "https://here.example", token: "t", seams }).stream(name).head(), "redirect");
      equal(requested.length, 1, "requests");
    },
  },
  {
    name: "fault: the token is resent to the target of a redirect that a browser followed",
    async run({ name }) {
      const requested: string[] = [];
      // Behave like a browser: a redirect is either opaque or followed without the token.
      const fetch: Fetch = async (url, { headers, redirect, method }) => {
        requested.push(`${method} ${new URL(url).host} ${redirect} ${headers.get("authorization")}`);
        const isOwner = url.startsWith("http://owner.example");
        if (!isOwner && redirect === "manual") return withFields(new Response(null), { type: "opaqueredirect", status: 0, ok: false });
        if (!isOwner) return withFields(new Response(null, { status: 401 }), { url: `http://owner.example${name}`, redirected: true });
        return new Response(null, { status: 200, headers: { "pico-start-seq": "4", "pico-next-seq": "5" } });
      };
      const client = new PicoClient({ url: "http://any.example", token: "t", seams: instantSeams(new InstantClock(), fetch) });
      equal((await client.stream(name).head()).tail, 5, "response");
      equal(
        requested,
        ["HEAD any.example manual Bearer t", "HEAD any.example follow Bearer t", "HEAD owner.example manual Bearer t"],
        "requests",
      );
    },
  },
  {
    name: "fault: a truncated event stream resumes with each record once and in order",
    async run({ pico, durable, name, proxy }) {
      const count = 12;
      for (const bodyBytes of [0, 1, 60, 140, 200, 333]) {
        const records = pico.stream(`${name}/${bodyBytes}`);
        await records.create({ contentType: "application/json" });
        let cuts = 0;
        const rule: FaultRule = ({ target }) => (target.includes("live=sse") && cuts++ < 3 ? { kind: "cut", bodyBytes } : PASS);
        const faulty = await proxy("pico", rule);
        const other = await proxy("durable", (request) =>
          request.target.includes("live=sse") && request.target.length % 2 === 0 ? PASS : rule(request, 0),
        );
        const viaPico = collect(new PicoClient({ url: faulty.url }).stream(records.name), "sse");
        const viaDurable = all(new DurableStreamsClient({ url: other.url }).stream(records.name).follow({ live: "sse" }));
        for (let index = 0; index < count; index++) await records.append(`{"n":${index}}`, { close: index === count - 1 });
        const expected = Array.from({ length: count }, (_, index) => `{"n":${index}}`);
        equal(await viaPico, expected, `pico, cut at ${bodyBytes}`);
        equal(
          (await viaDurable).flatMap((page) => page.json()).map((value) => JSON.stringify(value)),
          expected,
          `durable, cut at ${bodyBytes}`,
        );
        equal((await durable.stream(records.name).read()).json().length, count, "records");
      }
    },
  },
  {
    name: "fault: a silent event stream counts as broken and is reopened",
    async run({ pico, name, proxy }) {
      const stream = pico.stream(name);
      await stream.create();
      // The headers and the first event arrive, then the response stalls.
      const faulty = await proxy(
        "pico",
        once({ kind: "stall" }, (_method, target) => target.includes("live=sse")),
      );
      const reads = collect(new PicoClient({ url: faulty.url, silenceMs: 150 }).stream(name), "sse");
      await eventually(() => faulty.requests.some(({ target }) => target.includes("live=sse")), WAIT_MS_MAX);
      await stream.append("a", { close: true });
      equal(await reads, ["a"], "records");
    },
  },
  {
    name: "fault: the client backs off if the server ends live responses immediately",
    async run({ pico, name, proxy }) {
      const stream = pico.stream(name);
      await stream.create();
      for (const [live, status, body] of [
        ["long-poll", 204, ""],
        ["sse", 200, 'event: control\ndata:{"next_seq":0,"up_to_date":true}\n\n'],
      ] as const) {
        const clock = new InstantClock();
        const headers = { "pico-next-seq": "0", "pico-up-to-date": "true" };
        const abort = new AbortController();
        let liveRequests = 0;
        const hasty = await proxy("pico", ({ target }) => {
          if (!target.includes("live=")) return PASS;
          liveRequests += 1;
          if (liveRequests === 8) abort.abort();
          return { kind: "answer", status, headers, body };
        });
        const client = new PicoClient({ url: hasty.url, seams: instantSeams(clock) });
        await all(client.stream(name).follow({ live, signal: abort.signal })).catch(() => undefined);
        equal(clock.pauses.slice(0, 6), [50, 100, 200, 400, 800, 1600], live);
      }
    },
  },
  {
    name: "fault: malformed responses, and pages that skip or repeat records, are rejected",
    async run({ name, proxy }) {
      const responses: readonly [status: number, headers: Record<string, string>, body: string][] = [
        [200, { "pico-next-seq": "3" }, "\u0001\u0000\u0000\u0000\u0000"],
        [200, { "pico-next-seq": "0" }, "\u0002\u0000\u0000\u0000\u0000"],
        [200, { "pico-next-seq": "0" }, "<html>"],
        [200, { "pico-next-seq": "18446744073709551615" }, "\u0001\u0000\u0000\u0000\u0000"],
        [200, {}, "\u0001\u0000\u0000\u0000\u0000"],
      ];
      for (const [status, headers, body] of responses) {
        const odd = await proxy("pico", () => ({ kind: "answer", status, headers, body }));
        await expectError(new PicoClient({ url: odd.url }).stream(name).read(), "malformed_answer");
        equal(odd.requests.length, 1, "not repeated");
      }
      const gateway = await proxy("pico", () => ({ kind: "answer", status: 502, body: "<html>bad gateway</html>" }));
      const client = new PicoClient({ url: gateway.url, retry: { attemptsMax: 2, pauseMsMin: 1 } });
      const read = await expectError(client.stream(name).read(), "unavailable");
      equal([read.status, read.isRetryable, read.isOutcomeUnknown, gateway.requests.length], [502, true, false, 2], "a read");
      const append = await expectError(client.stream(name).append("a"), "unavailable");
      equal([append.isRetryable, append.isOutcomeUnknown], [false, true], "an append");
    },
  },
  {
    name: "fault: live reads and producers survive the errors of a gateway that has no backend",
    async run({ pico, name, proxy }) {
      const responses: readonly Fault[] = [{ kind: "answer", status: 521, body: "error code: 521" }, NO_ROUTE];
      for (const [index, response] of responses.entries()) {
        const stream = pico.stream(`${name}/${index}`);
        await stream.create();
        const reading = await proxy("pico", once(response, isGet));
        const writing = await proxy("pico", once(response, isPost));
        const reads = collect(new PicoClient({ url: reading.url }).stream(stream.name), "long-poll");
        const producer = new PicoClient({ url: writing.url }).stream(stream.name).producer({ id: "p" });
        await producer.append("a");
        await producer.close({ closeStream: true });
        equal(await reads, ["a"], `after ${JSON.stringify(response)}`);
      }
    },
  },
  {
    name: "fault: a gateway's 404 is treated as unavailable, not as a missing stream",
    async run({ pico, name, proxy }) {
      const stream = pico.stream(name);
      await stream.create();
      const deleting = await proxy(
        "pico",
        once(NO_ROUTE, (method) => method === "DELETE"),
      );
      equal(await new PicoClient({ url: deleting.url }).stream(name).delete(), true, "deleted");
      equal((await expectError(stream.head(), "not_found")).status, 404, "by the server");
      const lost = await proxy("pico", () => NO_ROUTE);
      const client = new PicoClient({ url: lost.url, retry: { attemptsMax: 2, pauseMsMin: 1 } });
      const head = await expectError(client.stream(name).head(), "unavailable");
      equal([head.status, head.isRetryable, head.isOutcomeUnknown, lost.requests.length], [404, true, false, 2], "a read");
      const append = await expectError(client.stream(name).append("a"), "unavailable");
      equal([append.isRetryable, append.isOutcomeUnknown, lost.requests.length], [false, true, 3], "an append");
    },
  },
  {
    name: "fault: producers and live reads deliver each record once and in order across server kills",
    async run({ name, ownServer }) {
      const server = await ownServer();
      // A busy machine can be slow to start a server.
      const retry = { attemptsMax: 1000, totalMs: 300_000, pauseMsMax: 200 };
      const stream = new PicoClient({ url: server.picoUrl, retry }).stream(name);
      await stream.create({ contentType: "application/json" });
      const durable = new DurableStreamsClient({ url: server.durableStreamsUrl, retry }).stream(name);
      const reads = Promise.all([
        collect(stream, "long-poll"),
        collect(stream, "sse"),
        ...(["long-poll", "sse"] as const).map(async (live) => {
          const pages = await all(durable.follow({ live }));
          return pages.flatMap((page) => page.json()).map((value) => JSON.stringify(value));
        }),
      ]);
      const isOver = { value: false };
      const producer = stream.producer({ id: "p", batchRecordsMax: 20 });
      const written = writeUntil(producer, isOver);
      for (let kills = 1; kills <= 3; kills++) {
        // Let each run of the server accept some records before it is killed.
        await eventually(() => producer.nextSeq >= kills * 5, WAIT_MS_MAX, KILL_POLL_MS);
        await server.restart();
      }
      isOver.value = true;
      const expected = Array.from({ length: await written }, (_, index) => `{"n":${index}}`);
      isTrue(expected.length > 20, "records were written");
      for (const [index, got] of (await reads).entries()) equal(got, expected, `reader ${index}`);
    },
  },
  {
    name: "fault: an outage beyond the retry limits fails a live read and a producer",
    async run({ name, ownServer }) {
      const server = await ownServer();
      const retry = { attemptsMax: 3, pauseMsMin: 1 };
      const stream = new PicoClient({ url: server.picoUrl, retry }).stream(name);
      await stream.create();
      const producer = stream.producer({ id: "p" });
      await producer.append("a");
      const reads = expectError(collect(stream, "long-poll"), "transport");
      await server.kill();
      const lost: StreamError = await expectError(producer.append("b"), "transport");
      equal([lost.facts.attempts, lost.isRetryable], [3, true], "producer");
      equal((await reads).isRetryable, true, "read");
      await server.revive();
      // The failed batch never reached the server. Resending it with the same sequence number is safe either way.
      const resumed = stream.producer({ id: "p", firstSeq: producer.nextSeq });
      await resumed.append("b");
      equal(texts((await stream.read()).records), ["a", "b"], "records");
    },
  },
];

async function collect(stream: PicoStream, live: "long-poll" | "sse"): Promise<string[]> {
  return texts(await all(stream.records({ live })));
}

/** Writes numbered records until `isOver`, then closes the stream. Returns the number written. */
async function writeUntil(producer: PicoProducer, isOver: { readonly value: boolean }): Promise<number> {
  let count = 0;
  for (; !isOver.value; count++) {
    await producer.write(`{"n":${count}}`);
    if (count % 10 === 0) await producer.flush();
  }
  await producer.close({ closeStream: true });
  return count;
}

/** Overrides response fields that the constructor cannot set. */
function withFields(response: Response, fields: Readonly<Record<string, unknown>>): Response {
  return Object.defineProperties(response, Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, { value }])));
}
