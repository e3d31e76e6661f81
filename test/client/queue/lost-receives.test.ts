/** The ids of a client's receives. `test/e2e/worker-rules` has the rules for the workers of both languages. */
import { expect, test } from "bun:test";
import { type Fetch, PicoClient } from "../../../src/client/index.ts";
import { LostRequests } from "../../../src/client/queue/core/lost-requests.ts";
import { LostDeliveries } from "../../../src/client/queue/working/lost-deliveries.ts";
import { QUEUE_LOST_REQUESTS_MAX } from "../../../src/wire/queue-settings.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const ERROR_CODES = { 403: "permission_denied", 404: "not_found", 503: "unavailable" };

type Failure = keyof typeof ERROR_CODES | "reset" | "gateway";

interface Body {
  readonly requestId?: string;
  readonly lostRequests?: readonly string[];
}

/** A client that never retries. Its next requests get `failures`, and the later ones succeed. */
function clientWith(...failures: Failure[]) {
  const clock = new ManualClock();
  const bodies: Body[] = [];
  const fetch: Fetch = async (_url, init) => {
    bodies.push(JSON.parse(new TextDecoder().decode(init.body)));
    const failure = failures.shift();
    if (failure === "reset") throw new TypeError("the connection was reset");
    if (failure === "gateway") return new Response("<h1>Bad Request</h1>", { status: 400 });
    if (failure === undefined) return Response.json({ messages: [], stale: [] });
    return Response.json({ error: ERROR_CODES[failure], message: "refused" }, { status: failure });
  };
  const seams = { fetch, clock, random: { fraction: () => 0.5 } };
  const client = new PicoClient({ url: "http://127.0.0.1:1", seams, retry: { attemptsMax: 1 } });
  const idOf = (at: number): string[] => [String(bodies[at]?.requestId)];
  return { client, queue: client.queue("q"), bodies, idOf };
}

test("each receive has an id of its own, even without randomness", async () => {
  const { queue, bodies } = clientWith();
  for (let count = 0; count < 3; count++) await queue.receive();
  expect(new Set(bodies.flatMap(({ requestId }) => requestId ?? [])).size).toBe(3);
});

test.each(["reset", 503] as const)("after the failure %s, only the next request to the same queue names the receive", async (failure) => {
  const { client, queue, bodies, idOf } = clientWith(failure);
  await expect(queue.receive()).rejects.toThrow();
  await client.queue("other").receive();
  await client.queue("q").settle({ ack: ["1"] });
  await queue.receive();
  expect(bodies.map(({ lostRequests }) => lostRequests)).toEqual([undefined, undefined, idOf(0), undefined]);
});

test("a receive that the server has rejected is not named", async () => {
  const { queue, bodies } = clientWith(403);
  await expect(queue.receive()).rejects.toThrow("refused");
  await queue.receive();
  expect(bodies[1]).not.toHaveProperty("lostRequests");
});

test("an id is named until a request that names it succeeds", async () => {
  const { queue, bodies, idOf } = clientWith("reset", "reset");
  for (let count = 0; count < 2; count++) await expect(queue.receive()).rejects.toThrow();
  await queue.receive();
  expect(bodies[2]?.lostRequests).toEqual([...idOf(0), ...idOf(1)]);
});

test("an extension names no lost receive", async () => {
  const { queue, bodies, idOf } = clientWith("reset");
  await expect(queue.receive()).rejects.toThrow();
  await queue.settle({ extend: [{ receipt: "1", leaseMs: 1000 }] });
  await queue.receive();
  expect(bodies.map(({ lostRequests }) => lostRequests)).toEqual([undefined, undefined, idOf(0)]);
});

test("a gateway's 400 can be retried, for any number of receives and settles", async () => {
  const { queue } = clientWith(...Array<Failure>(5).fill("gateway"));
  const retryable = { status: 400, isRetryable: true };
  await expect(queue.settle({ ack: ["1"] })).rejects.toMatchObject(retryable);
  for (let count = 0; count < 4; count++) await expect(queue.receive()).rejects.toMatchObject(retryable);
});

test("in a long outage, a queue keeps the first and the last ids", () => {
  const lost = new LostRequests();
  const ids = Array.from({ length: 3 * QUEUE_LOST_REQUESTS_MAX }, (_, index) => `id-${index}`);
  for (const id of ids) lost.add(id, ["q"]);
  const half = QUEUE_LOST_REQUESTS_MAX / 2;
  expect(lost.idsOf(["q"], { withFailed: true })).toEqual([...ids.slice(0, half), ...ids.slice(-half)]);
});

test("an id that could not reach its queues is kept, but only for requests of its own", () => {
  const lost = new LostRequests();
  for (const id of ["heard", "failed"]) lost.add(id, ["a", "b"]);
  lost.noteNamed(["a", "b"], ["heard", "failed"], ["failed"]);
  expect(lost.idsOf(["a", "b"], { withFailed: false })).toEqual([]);
  expect(lost.idsOf(["a", "b"], { withFailed: true })).toEqual(["failed"]);
});

test.each([
  [3, false],
  [Number.POSITIVE_INFINITY, true],
])("a worker that ends tries to name its lost receives for two seconds (failures: %d)", async (failureCount, areLeft) => {
  const clock = new ManualClock();
  let attemptCount = 0;
  const routes = {
    hasLostRequests: true,
    async nameLostRequests() {
      if (++attemptCount <= failureCount) throw new Error("the node is down");
      routes.hasLostRequests = false;
    },
  };
  const closing = new LostDeliveries(clock, routes).close();
  await clock.advance(2000);
  await closing;
  expect(routes.hasLostRequests).toBe(areLeft);
  const finalCount = attemptCount;
  await clock.advance(10_000);
  expect(attemptCount).toBe(finalCount);
});
