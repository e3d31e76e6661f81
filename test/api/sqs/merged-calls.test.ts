import { describe, expect, test } from "bun:test";
import type { Call } from "../../../src/api/sqs/call.ts";
import { MergedCalls } from "../../../src/api/sqs/merged-calls.ts";
import { PicoError, unavailable } from "../../../src/lib/errors.ts";
import { requireClient } from "../../../src/services/ownership/client-gone.ts";

const QUEUE = { queueId: 1, storedName: "first" };
const OTHER_QUEUE = { queueId: 2, storedName: "second" };

interface FakeService {
  readonly clientGone: AbortSignal;
}

function request({ grant = null as object | null, bodyBytes = 100, signal = new AbortController().signal } = {}): Call {
  const forClient = (clientGone: AbortSignal): FakeService => ({ clientGone });
  const exchange = { grant, body: new Uint8Array(bodyBytes), request: { signal } };
  return { exchange, queues: forClient(signal), detachedQueues: { forClient } } as unknown as Call;
}

/** A call fails with `error` if it has the item "bad". */
function setUp(error: Error = new PicoError("bad_request", "a bad item")) {
  const calls: string[] = [];
  const merged = new MergedCalls<string, string>(async (service, queue, items) => {
    requireClient((service as unknown as FakeService).clientGone);
    calls.push(`${queue}: ${items.join(" ")}`);
    if (items.includes("bad")) throw error;
    return items.join(" ");
  });
  return { calls, merged };
}

async function statusesOf(requests: readonly Promise<unknown>[]): Promise<string[]> {
  return (await Promise.allSettled(requests)).map(({ status }) => status);
}

describe("requests that come together", () => {
  test("share a call, and learn the positions of their items", async () => {
    const { calls, merged } = setUp();
    const results = await Promise.all([merged.run(request(), QUEUE, ["a", "b"]), merged.run(request(), QUEUE, ["c"])]);
    expect(results).toEqual([
      { result: "a b c", position: 0 },
      { result: "a b c", position: 2 },
    ]);
    expect(await merged.run(request(), QUEUE, ["d"])).toEqual({ result: "d", position: 0 });
    expect(calls).toEqual(["first: a b c", "first: d"]);
  });

  test("share no call with another queue, another token or a large request", async () => {
    const { calls, merged } = setUp();
    await Promise.all([
      merged.run(request(), QUEUE, ["a"]),
      merged.run(request(), OTHER_QUEUE, ["b"]),
      merged.run(request({ bodyBytes: 100_000 }), QUEUE, ["large"]),
      merged.run(request(), QUEUE, ["c"]),
      merged.run(request({ grant: {} }), QUEUE, ["d"]),
    ]);
    expect(calls.toSorted()).toEqual(["first: a c", "first: d", "first: large", "second: b"]);
  });

  test("make several calls if they are many", async () => {
    const { calls, merged } = setUp();
    const items = Array.from({ length: 200 }, (_, at) => String(at));
    const results = await Promise.all(items.map((item) => merged.run(request(), QUEUE, [item])));
    expect(results.map(({ result, position }) => result.split(" ")[position])).toEqual(items);
    expect(calls).toHaveLength(4);
  });

  test("do not fail with one that is refused", async () => {
    const { calls, merged } = setUp();
    const requests = ["a", "bad", "b"].map((item) => merged.run(request(), QUEUE, [item]));
    expect(await statusesOf(requests)).toEqual(["fulfilled", "rejected", "fulfilled"]);
    expect(calls).toEqual(["first: a bad b", "first: a", "first: bad", "first: b"]);
  });

  test.each([
    new PicoError("unknown_outcome", "lost"),
    new PicoError("bad_request", "half stored", { isPartial: true }),
    unavailable("down"),
  ])("all fail with %p, and are not repeated here", async (error) => {
    const { calls, merged } = setUp(error);
    expect(await statusesOf(["a", "bad"].map((item) => merged.run(request(), QUEUE, [item])))).toEqual(["rejected", "rejected"]);
    expect(calls).toHaveLength(1);
  });

  test("do not begin once one of their clients has gone", async () => {
    const { calls, merged } = setUp();
    const leaving = new AbortController();
    const requests = [merged.run(request(), QUEUE, ["a"]), merged.run(request({ signal: leaving.signal }), QUEUE, ["b"])];
    leaving.abort();
    expect(await Promise.allSettled(requests)).toMatchObject([{ reason: { code: "unavailable" } }, { reason: { code: "unavailable" } }]);
    expect(calls).toEqual([]);
  });
});
