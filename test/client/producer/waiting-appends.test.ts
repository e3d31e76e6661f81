/** Appends that a stopping node rejects. */
import { describe, expect, test } from "bun:test";
import type { RetryOptions } from "../../../src/client/core/retry.ts";
import { DurableStreamsClient, type Fetch, PicoClient } from "../../../src/client/index.ts";
import { nodeStopping, unavailable } from "../../../src/lib/errors.ts";
import { rejectionHeadersOf, toRejection } from "../../../src/wire/error-table.ts";
import { ManualClock } from "../../support/manual-clock.ts";

type Reply = () => Response | Promise<Response>;

const RETRY_AFTER = { "retry-after": "1" };
const OVERLOAD = unavailable("busy", { details: { subcode: "overloaded" } });
const stored: Reply = () =>
  new Response(null, { headers: { "pico-start-seq": "0", "pico-next-seq": "1", "pico-producer-seq": "0", "stream-next-offset": "1" } });
const stopping = failure(503, { error: "unavailable" }, rejectionHeadersOf(toRejection(nodeStopping())));
const refused: Reply = () => Promise.reject(Object.assign(new Error("refused"), { code: "ECONNREFUSED" }));

function failure(status: number, body: object, headers: Record<string, string> = RETRY_AFTER): Reply {
  return () => Response.json(body, { status, headers });
}

/** The server gives `replies` in order, and then stores everything. Records are written as `<name>`. */
function setUp(kind: string, replies: Reply[], retry: RetryOptions = {}) {
  const clock = new ManualClock();
  const sent: string[] = [];
  const fetch: Fetch = async (_url, { body }) => {
    sent.push(/<(\w+)>/.exec(new TextDecoder().decode(body))?.[1] ?? "close");
    return (replies.shift() ?? stored)();
  };
  const options = { url: "http://127.0.0.1:1", retry, seams: { clock, fetch, random: { fraction: () => 0.999 } } };
  const pico = new PicoClient({ ...options, shareAppends: false });
  const durable = new DurableStreamsClient(options).stream("/s", { contentType: "text/plain" });
  const handle = kind === "stream" || kind === "topic" ? pico[kind]("/s") : durable;
  const append = (name: string, callOptions = {}) =>
    handle.append(`<${name}>`, callOptions).then(
      () => "stored",
      (error) => error,
    );
  const advance = async (durationMs: number) => {
    await clock.advance(0);
    await clock.advance(durationMs);
  };
  return { handle, sent, append, advance };
}

describe.each(["stream", "topic", "Durable Streams"])("a plain append (%s)", (kind) => {
  test.each([
    ["a stopping node", 50, [stopping]],
    ["a moved stream", 1000, [failure(503, { error: "unavailable", message: "the stream has moved" })]],
    ["a node that stops and is then down", 150, [stopping, refused]],
    ["a redirect to a stopped node", 50, [failure(307, {}, { location: "http://127.0.0.1:2/s" }), refused]],
  ])("gets past %s after %d ms", async (_name, pauseMs, replies) => {
    const { sent, append, advance } = setUp(kind, [...replies]);
    const outcome = append("a");
    await advance(pauseMs - 5);
    expect(sent).toHaveLength(replies.length);
    await advance(5);
    expect(await outcome).toBe("stored");
  });

  test("waits in order for a node that is down for 55 s, if it has responded before", async () => {
    const replies = [stored, ...Array(500).fill(refused)];
    const { sent, append, advance } = setUp(kind, replies);
    expect(await append("a")).toBe("stored");
    const first = append("b");
    await advance(100);
    const second = append("c");
    await advance(55_000);
    expect(sent).not.toContain("c");
    replies.length = 0;
    sent.length = 0;
    await advance(1000);
    expect(await Promise.all([first, second])).toEqual(["stored", "stored"]);
    expect(sent).toEqual(["b", "c"]);
  });

  test("fails after a minute if the node stays down", async () => {
    const { append, advance } = setUp(kind, [stored, ...Array(500).fill(refused)]);
    await append("a");
    const outcome = append("b");
    await advance(60_000);
    expect(await outcome).toMatchObject({ code: "transport", isOutcomeUnknown: false });
  });

  test("fails at once if the client has never had a response", async () => {
    const { sent, append } = setUp(kind, [refused]);
    expect(await append("a")).toMatchObject({ code: "transport", isOutcomeUnknown: false });
    expect(sent).toEqual(["a"]);
  });

  test.each([
    ["a gateway's 502", failure(502, {})],
    ["a gateway's 503", failure(503, { error: "Service Unavailable", message: "the node is stopping" })],
    ["a stop during the write", failure(500, { error: "durability", message: "the node is stopping" })],
    ["a partial append", failure(500, { error: "unknown_outcome" })],
    ["a lost response", () => Promise.reject(new Error("reset"))],
  ])("is not repeated after %s", async (_name, reply) => {
    const { sent, append, advance } = setUp(kind, [stopping, reply]);
    const outcome = append("a");
    await advance(5000);
    expect(await outcome).toMatchObject({ isOutcomeUnknown: true, isRetryable: false });
    expect(sent).toEqual(["a", "a"]);
  });

  test("fails at once at an overloaded node", async () => {
    const reply = failure(503, { error: "unavailable" }, rejectionHeadersOf(toRejection(OVERLOAD)));
    const { append, advance } = setUp(kind, [reply]);
    const outcome = append("a");
    await advance(5000);
    expect(await outcome).toMatchObject({ code: "unavailable", isRetryable: true, isOutcomeUnknown: false });
  });

  test("is not overtaken by a close that follows at once", async () => {
    const { handle, sent, append, advance } = setUp(kind, [stopping, stopping]);
    const calls = Promise.all([append("a"), handle.close()]);
    await advance(500);
    await calls;
    expect(sent).toEqual(["a", "a", "a", "close"]);
  });

  test("keeps its place before later appends and a close, although its rejection comes last", async () => {
    const late = Promise.withResolvers<Response>();
    const { handle, sent, append, advance } = setUp(kind, [() => late.promise, stopping, stopping]);
    const calls = [append("a"), append("b")];
    await advance(500);
    calls.push(append("c"));
    await advance(0);
    calls.push(handle.close().then(() => "closed"));
    late.resolve(stopping());
    await advance(500);
    expect(await Promise.all(calls)).toEqual(["stored", "stored", "stored", "closed"]);
    expect(sent).toEqual(["a", "b", "a", "a", "b", "c", "close"]);
  });
});

test.each([1, 3])("attemptsMax %d limits the attempts", async (attemptsMax) => {
  const { sent, append, advance } = setUp("stream", Array(9).fill(stopping), { attemptsMax });
  const outcome = append("a");
  await advance(9000);
  expect(await outcome).toMatchObject({ code: "unavailable", isRetryable: true, isOutcomeUnknown: false });
  expect(sent).toHaveLength(attemptsMax);
});

test("the wait for a turn counts towards totalMs", async () => {
  const { append, advance } = setUp("stream", Array(99).fill(stopping), { totalMs: 1000 });
  const first = append("a");
  await advance(0);
  const outcomes = Promise.all([first, append("b"), append("c")]);
  await advance(1000);
  expect(await outcomes).toMatchObject(Array(3).fill({ code: "unavailable" }));
});

test("an abort ends a pause or a wait for a turn, and the next append goes on", async () => {
  const { sent, append, advance } = setUp("stream", [stopping]);
  const controller = new AbortController();
  const { signal } = controller;
  const first = append("a", { signal });
  await advance(0);
  const outcomes = Promise.all([first, append("b", { signal }), append("c")]);
  controller.abort();
  expect(await outcomes).toEqual([signal.reason, signal.reason, "stored"]);
  expect(signal.reason.isOutcomeUnknown).toBe(false);
  expect(sent).toEqual(["a", "c"]);
});

test("writers that share a handle overlap again after the outage", async () => {
  const hang = () => new Promise<Response>(() => {});
  const { sent, append, advance } = setUp("stream", [stopping, ...Array(300).fill(stored), ...Array(8).fill(hang)]);
  const write = async () => {
    for (let count = 0; count < 300; count++) await append("a");
  };
  for (let writer = 0; writer < 8; writer++) void write();
  await advance(100);
  expect(sent).toHaveLength(1 + 300 + 8);
});
