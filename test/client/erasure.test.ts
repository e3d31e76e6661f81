/** How `erase` follows an erasure, against scripted responses. */
import { describe, expect, test } from "bun:test";
import { type ClientOptions, type ErasedKeys, type EraseOptions, type Fetch, PicoClient } from "../../src/client/index.ts";
import { ErasureReplies, GONE, type Reply, rejection, STARTED, UNREADABLE } from "../support/erasure-replies.ts";
import { InstantClock, instantSeams } from "./instant-clock.ts";

function serve(replies: readonly Reply[], options: Partial<ClientOptions> = {}) {
  const server = new ErasureReplies(replies);
  const fetch: Fetch = (url, init) => server.respond(new Request(url, init));
  const seams = instantSeams(new InstantClock(), fetch);
  const client = new PicoClient({ url: "http://127.0.0.1:1", seams, retry: { onPause() {} }, ...options });
  return { server, client, stream: client.stream("/signups") };
}

const refused = (): Error => Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
const running = (): Response => rejection(409, "conflict", "erasure_running");

test.each([
  [undefined, GONE],
  ["unreadable", UNREADABLE],
  ["started", STARTED],
] as const)("with until %s, it resolves at that milestone", async (until, expected) => {
  const { client } = serve([STARTED, STARTED, UNREADABLE, { ...UNREADABLE, isFailing: true, note: "a delete was refused" }, GONE]);
  expect(await client.topic("/signups").erase(["c2"], until === undefined ? {} : { until })).toEqual(expected);
});

describe("the keys", () => {
  test.each<[string, ErasedKeys, string[]]>([
    ["a string is one key", "c2", ["c2"]],
    ["bytes are one key", Uint8Array.of(0xff, 0), ["\xff\0"]],
    ["text and bytes can be mixed", ["é", Uint8Array.of(0xfe).buffer], ["\xc3\xa9", "\xfe"]],
    ["a set is a list", new Set(["c2", "c9"]), ["c2", "c9"]],
  ])("%s", async (_name, keys, expected) => {
    const { server, stream } = serve([GONE]);
    await stream.erase(keys);
    expect(server.sentKeys).toEqual([expected]);
  });

  test.each<[string, unknown]>([
    ["there is no key", []],
    ["key 0 is empty", ""],
    ["key 1 is empty", ["c2", new Uint8Array()]],
    ["key 0 is a number", [7]],
    ["key 1 is undefined", ["c2", undefined]],
    ["unpaired surrogate", ["\ud800"]],
    ["the keys are an object", { keys: ["c2"] }],
    ["the limit is 10000", Array.from({ length: 10_001 }, (_, index) => `c${index}`)],
  ])("are refused before any request: %s", async (message, keys) => {
    const { server, stream } = serve([]);
    await expect(stream.erase(keys as ErasedKeys)).rejects.toThrow(message);
    expect(server.methods).toEqual([]);
  });
});

test("a wrong option, a key in place of the options, and a partition are refused before any request", async () => {
  const { server, client, stream } = serve([]);
  await expect(stream.erase("c2", { until: "done" } as unknown as EraseOptions)).rejects.toThrow("use one of started, unreadable, gone");
  await expect(stream.erase("c2", { dryRun: true } as EraseOptions)).rejects.toThrow('no option "dryRun"');
  await expect(stream.erase("c2", "c9" as EraseOptions)).rejects.toThrow("pass an object");
  await expect(client.topic("/signups").partition(1).erase("c2")).rejects.toMatchObject({ code: "unsupported" });
  expect(server.methods).toEqual([]);
});

test("it waits for a running erasure, also if a third one starts first, and then starts its own", async () => {
  const third = { ...GONE, id: 35 };
  const { server, stream } = serve([running(), { ...UNREADABLE, id: 30 }, { ...GONE, id: 30 }, running(), third, STARTED, GONE]);
  expect(await stream.erase("c2")).toEqual(GONE);
  expect(server.methods).toEqual(["POST", "GET", "GET", "POST", "GET", "POST", "GET"]);
});

test("another conflict is not waited for", async () => {
  await expect(serve([rejection(409, "conflict", "other")]).stream.erase("c2")).rejects.toMatchObject({ code: "conflict" });
});

test("a start is repeated if it has had no effect, but not if its response was lost", async () => {
  const { server, stream } = serve([refused(), rejection(503, "unavailable", "overloaded"), new Error("socket closed"), GONE]);
  await expect(stream.erase("c2")).rejects.toMatchObject({ code: "unknown_outcome", message: expect.stringContaining("the keys again") });
  expect(server.methods).toEqual(["POST", "POST", "POST"]);
});

test("the wait outlasts a long outage, unless the client limits its retries", async () => {
  const replies = [STARTED, ...Array.from({ length: 200 }, refused), GONE];
  expect(await serve(replies).stream.erase("c2")).toEqual(GONE);
  const limited = serve(replies, { retry: { attemptsMax: 3, onPause() {} } });
  await expect(limited.stream.erase("c2")).rejects.toMatchObject({ code: "transport", isOutcomeUnknown: true });
});

test("it follows its own request, whatever id the server shows meanwhile", async () => {
  const own = { requestId: 3 };
  const { server, stream } = serve([
    { ...STARTED, ...own },
    { ...UNREADABLE, ...own },
    { ...GONE, ...own, id: 41, recordCount: 4 },
  ]);
  expect(await stream.erase("c2")).toEqual({ ...GONE, ...own, recordCount: 4 });
  expect(server.queries).toEqual(["", "?request=3", "?request=3"]);
});

test("a request whose counts the server has forgotten keeps those that were last seen", async () => {
  const forgotten = { ...GONE, requestId: 3, keyCount: 0, recordCount: 0 };
  expect(await serve([{ ...UNREADABLE, requestId: 3 }, forgotten]).stream.erase("c2")).toEqual({ ...GONE, requestId: 3 });
});

test("a later erasure shows that ours is gone", async () => {
  expect(await serve([STARTED, UNREADABLE, { ...STARTED, id: 41 }]).stream.erase("c2")).toEqual(GONE);
});

test.each<[string, Reply]>([
  ["an earlier erasure", { ...GONE, id: 39 }],
  ["another erasure with the same id", { ...GONE, startedAtMs: GONE.startedAtMs + 1 }],
  ["a later erasure of a recreated or restored stream", { ...GONE, id: 41, historyTag: "8-0" }],
  ["the same id after a restore", { ...GONE, historyTag: "7-1f" }],
  ["no erasure", rejection(404, "not_found", "no_erasure")],
  ["no stream", rejection(404, "not_found", "no_stream")],
])("%s does not show that ours is gone", async (_name, reply) => {
  const error = { code: "unknown_outcome", message: expect.stringContaining("no longer shows erasure 40") };
  await expect(serve([STARTED, reply]).stream.erase("c2")).rejects.toMatchObject(error);
});

test("an abort during the wait says that the erasure goes on", async () => {
  const controller = new AbortController();
  const { stream } = serve([STARTED, refused()], { retry: { onPause: () => controller.abort() } });
  const error = { name: "AbortError", message: expect.stringContaining("the erasure goes on") };
  await expect(stream.erase("c2", { signal: controller.signal })).rejects.toMatchObject(error);
});

test("the status is null only for a stream that exists", async () => {
  const { stream } = serve([UNREADABLE, rejection(404, "not_found", "no_erasure"), rejection(404, "not_found", "no_stream")]);
  expect([await stream.erasureStatus(), await stream.erasureStatus()]).toEqual([UNREADABLE, null]);
  await expect(stream.erasureStatus()).rejects.toMatchObject({ code: "not_found" });
});
