import { expect, test } from "bun:test";
import { PicoClient } from "../../../../src/client/index.ts";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";

async function createWithLetters(cluster: PayloadCluster): Promise<JobRequests> {
  const queue = new JobRequests(cluster, await cluster.start(1));
  await queue.call("PUT", "");
  await queue.sendAll(["1", "2", "3"]);
  await queue.rejectAll();
  return queue;
}

test.each(["deadLetters", "jobs"])("a loop over %s that retries each letter ends although the jobs die again", async (list) => {
  await using cluster = new PayloadCluster();
  const queue = await createWithLetters(cluster);
  const client = new PicoClient({ url: queue.node.url }).queue("jobs");
  const refs = (await queue.dead()).map(({ ref }) => ref);
  const seen = [];
  for await (const letter of list === "jobs" ? client.jobs({ state: "dead", pageSize: 1 }) : client.deadLetters({ pageSize: 1 })) {
    if (seen.push(letter.ref) > 3) break;
    await client.job(letter.ref).retry();
    await queue.rejectAll();
  }
  expect(seen).toEqual(refs);
});

test("a cursor that lacks its end is refused", async () => {
  await using cluster = new PayloadCluster();
  const queue = await createWithLetters(cluster);
  const { next } = await queue.call("GET", "/dead?limit=1");
  const [streamId, offset] = next.split("-");
  expect(await queue.errorOf("GET", `/dead?cursor=${streamId}-${offset}`)).toMatch(/^400 .*cursor/);
});
