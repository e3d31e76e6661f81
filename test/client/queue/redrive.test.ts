/** The count of a redrive whose request has to be repeated. */
import { expect, spyOn, test } from "bun:test";
import { PicoClient } from "../../../src/client/index.ts";
import { unavailable } from "../../../src/lib/errors.ts";
import { DeadLetterAppender } from "../../../src/services/queues/dead-letters/appender.ts";
import { DeadLetterReader } from "../../../src/services/queues/dead-letters/reader.ts";
import { PayloadCluster } from "../../services/payloads/payload-cluster.ts";
import { JobRequests } from "../../services/queues/job-requests.ts";

async function kill(queue: JobRequests, count: number): Promise<void> {
  await queue.sendAll(Array(count).fill("a"));
  await queue.rejectAll();
  await queue.dead();
}

function redrive({ node }: JobRequests, send = fetch): Promise<number> {
  return new PicoClient({ url: node.url, seams: { fetch: send } }).queue("jobs").redrive();
}

test("after a lost response and a restart, a redrive returns its count and leaves the jobs that have died since", async () => {
  await using cluster = new PayloadCluster();
  const first = await JobRequests.create(cluster);
  await kill(first, 3);
  let queue = first;
  const count = await redrive(first, async (url, init) => {
    const response = await fetch(String(url).replace(first.node.url, queue.node.url), init);
    if (queue !== first) return response;
    await kill(first, 1);
    queue = await first.restart();
    throw new Error("the connection was reset");
  });
  expect([count, await queue.describe()]).toMatchObject([3, { ready: 0, dead: 4 }]);
  expect(await redrive(queue)).toBe(4);
});

test("a redrive that must be repeated for letters that were not stored yet counts both parts", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await kill(queue, 3);
  const { streams } = queue.node.core;
  const append = streams.append.bind(streams);
  streams.append = (request) => (request.name === "/jobs/dead" ? Promise.reject(unavailable("overloaded")) : append(request));
  await kill(queue, 2);
  const statuses = [];
  const count = await redrive(queue, async (url, init) => {
    const response = await fetch(url, init);
    statuses.push(response.status);
    streams.append = append;
    await cluster.clock.advance(5000);
    return response;
  });
  expect([count, statuses, await queue.describe()]).toMatchObject([5, [504, 200], { ready: 5, dead: 0 }]);
});

test.each([
  ["moves its jobs", true],
  ["runs its jobs from their letters", false],
])("a redrive out of a dead-letter queue that %s counts the pages before a failure", async (_, trim) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, { trim });
  await new JobRequests(cluster, queue.node, "letters").call("PUT", "", { source: "/jobs/dead" });
  await kill(queue, 3);
  const { pages } = DeadLetterReader.prototype;
  using failing = spyOn(DeadLetterReader.prototype, "pages").mockImplementationOnce(async function* (deadLetterQueue, tails) {
    yield* pages.call(this, deadLetterQueue, new Map(tails.keys().map((streamId) => [streamId, 2])));
    throw unavailable("overloaded");
  });
  expect([await redrive(queue), await queue.describe()]).toMatchObject([3, { ready: 3, dead: 0 }]);
  expect(failing).toHaveBeenCalledTimes(2);
});

test.each([
  ["/redrive", {}, { redriven: 5 }],
  ["/purge", { dead: true }, { purged: 5 }],
])("%s counts the letters whose append has not been confirmed yet", async (route, body, expected) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  await kill(queue, 3);
  await queue.sendAll(["a", "b"]);
  const stored = Promise.withResolvers();
  const confirmed = Promise.withResolvers();
  const { append } = DeadLetterAppender.prototype;
  using _slow = spyOn(DeadLetterAppender.prototype, "append").mockImplementation(async function (...values) {
    stored.resolve(await append.apply(this, values));
    await confirmed.promise;
  });
  // The last two jobs die just after the request has waited for the earlier letters.
  using _dying = spyOn(DeadLetterAppender.prototype, "flush").mockImplementationOnce(async () => {
    await queue.rejectAll();
    await stored.promise;
    return 0;
  });
  expect(await queue.call("POST", route, body).finally(confirmed.resolve)).toEqual(expected);
  expect(await queue.dead()).toEqual([]);
});
