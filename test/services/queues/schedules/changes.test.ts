/** `PATCH /schedules/{name}`, and the precondition that it rests on. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

const SCHEDULE = "/schedules/nightly";
const JOB = { body: "digest", key: "k", headers: [{ name: "team", value: "sales" }] };

test("a change keeps the members that it does not name, and one kind of timing replaces the other", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  await queue.call("PUT", SCHEDULE, { cron: "0 3 * * *", timeZone: "Asia/Tokyo", ...JOB });
  expect(await queue.call("PATCH", SCHEDULE, { cron: "0 4 * * *" })).toMatchObject({ cron: "0 4 * * *", timeZone: "Asia/Tokyo", ...JOB });
  const changed = await queue.call("PATCH", SCHEDULE, { everyMs: 60_000, key: null, body_b64: "/w==" });
  expect(changed).toMatchObject({ everyMs: 60_000, body_b64: "/w==", headers: JOB.headers });
  expect([changed.cron, changed.key]).toEqual([undefined, undefined]);
});

test("of two changes at once, neither undoes the other", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  await queue.call("PUT", SCHEDULE, { everyMs: 60_000, ...JOB });
  const changes = [{ everyMs: 120_000 }, { body: "summary" }];
  const results = await Promise.allSettled(changes.map((change) => queue.call("PATCH", SCHEDULE, change)));
  const accepted = changes.filter((_, at) => results[at]?.status === "fulfilled");
  expect(accepted).not.toBeEmpty();
  expect(await queue.call("GET", SCHEDULE)).toMatchObject(Object.assign({}, ...accepted));
});

test("a change does not bring back a schedule that is deleted at the same time", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster, {});
  await queue.call("PUT", SCHEDULE, { everyMs: 60_000, ...JOB });
  await Promise.allSettled([queue.call("PATCH", SCHEDULE, { body: "summary" }), queue.call("DELETE", SCHEDULE)]);
  expect((await queue.call("GET", "/schedules")).schedules).toEqual([]);
});
