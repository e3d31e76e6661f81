import { afterEach, describe, expect, test } from "bun:test";
import { SSE_HEARTBEAT_MS } from "../../../../src/domain/limits.ts";
import { eventually } from "../../../support/eventually.ts";
import { ManualClock } from "../../../support/manual-clock.ts";
import { listenTo, type TestListeners } from "../../../support/test-listener.ts";
import { FakeStream } from "../fake-streams.ts";

let listeners: TestListeners | null = null;

afterEach(async () => {
  await listeners?.stop();
  listeners = null;
});

async function follow(kind: "pico" | "durableStreams") {
  const clock = new ManualClock();
  const stream = new FakeStream("/s");
  listeners = listenTo(stream, { clock });
  const response = await fetch(`${listeners[kind]}/s?${kind === "pico" ? "seq" : "offset"}=now&live=sse`);
  const chunks: string[] = [];
  const ended = (async () => {
    for await (const chunk of response.body ?? []) chunks.push(Buffer.from(chunk).toString());
  })();
  return { clock, stream, response, chunks, ended };
}

describe.each(["pico", "durableStreams"] as const)("an event stream of %s", (kind) => {
  test("sends its headers and a first event immediately, even on an idle stream", async () => {
    const { response, chunks } = await follow(kind);
    expect(response.status).toBe(200);
    await eventually(() => chunks.length > 0);
    expect(chunks.join("")).toContain("event: control");
  });

  test("has headers that stop proxies from buffering, transforming or caching it", async () => {
    const { response } = await follow(kind);
    expect(response.headers.get("x-accel-buffering")).toBe("no");
    expect(response.headers.get("content-encoding")).toBeNull();
    expect(response.headers.get("content-length")).toBeNull();
    const control = (response.headers.get("cache-control") ?? "").split(/, */).toSorted();
    expect(control).toEqual(["no-cache", "no-transform"]);
  });

  test("sends a comment after every 15 s of silence, and ends at its time limit", async () => {
    const { clock, stream, chunks, ended } = await follow(kind);
    await eventually(() => chunks.length === 1 && stream.parks === 1);
    for (let comments = 1; comments <= 3; comments++) {
      await clock.advance(SSE_HEARTBEAT_MS - 1);
      expect(chunks.length).toBe(comments);
      await clock.advance(1);
      await eventually(() => chunks.length === comments + 1);
      expect(chunks.at(-1)).toBe(":\n\n");
    }
    await clock.advance(10_000);
    await ended;
    expect(chunks.length).toBe(4);
  });
});

test("while the node stops, live reads get 503, except Pico SSE, because EventSource does not retry after an error", async () => {
  listeners = listenTo(new FakeStream("/s"));
  listeners.beginStop();
  const { pico, durableStreams } = listeners;
  const get = async (url: string) => {
    const response = await fetch(url);
    await response.text();
    return [response.status, response.headers.get("retry-after")];
  };
  expect(await get(`${durableStreams}/s?offset=now&live=long-poll`)).toEqual([503, "1"]);
  expect(await get(`${durableStreams}/s?offset=now&live=sse`)).toEqual([503, "1"]);
  expect(await get(`${pico}/s?seq=now&live=long-poll`)).toEqual([503, "1"]);
  expect(await get(`${pico}/s?seq=now&live=sse`)).toEqual([200, null]);
});

test("the heartbeat interval is well below common proxy idle timeouts", () => {
  expect(SSE_HEARTBEAT_MS).toBe(15_000);
});
