/** Lists name the outputs that have no streams. `test/services/streams/listing/list-page.test.ts` has the cases of the merge. */

import { expect, test } from "bun:test";
import { PicoClient } from "../../../../../src/client/index.ts";
import { MemoryNode } from "../../../../support/memory-node.ts";
import { AUTH, issue, ok, ROOT, statusOf } from "../../../auth/secure-cluster.ts";
import { PayloadCluster } from "../../../payloads/payload-cluster.ts";
import { JobRequests } from "../../job-requests.ts";
import { addResult, addResults, outputStreams, UPKEEP_MS } from "./results.ts";

const namesOf = ({ items }) => items.map(({ name }) => name);

test("another node lists inline, packed and spilled outputs, leaves out deleted ones, and spills nothing", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const [packed, spilled, deleted] = [await addResult(queue), await addResult(queue), await addResult(queue)];
  await cluster.clock.advance(UPKEEP_MS);
  await queue.eventsOf(spilled);
  await queue.node.delete(deleted);
  const other = await cluster.start(2);
  const inline = await cluster.during(addResult(queue));
  const page = await cluster.during(ok(null, `${other.url}/?outputs=true`));
  expect([namesOf(page), page.next, outputStreams(queue)]).toEqual([["/jobs", packed, spilled, inline], undefined, [spilled]]);
  expect(page.items[1]).toEqual({ ...page.items[2], name: packed, start_seq: 0, next_seq: 1 });
});

test("outputs are listed only on request, with or without streams, and a list without them asks no queue", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const outputs = [await addResult(queue), await addResult(queue)];
  await queue.eventsOf(outputs[0]);
  const ordinary = "/jobs/output/report";
  await queue.node.create(ordinary);
  const other = await cluster.start(2);
  const list = async (query: string) => namesOf(await cluster.during(ok(null, `${other.url}/?${query}`)));
  expect(await list("prefix=/jobs/output")).toEqual([...outputs, ordinary]);
  expect(await list("prefix=/jobs/output/&outputs=false")).toEqual([ordinary]);
  expect(await statusOf(null, `${other.url}/?outputs=yes`)).toBe(400);
  cluster.unreachable.add(1);
  expect(await list("limit=2")).toEqual(["/jobs", ordinary]);
  expect(await list("prefix=/jobs/")).toEqual([ordinary]);
});

test("the catalog groups the outputs of a queue that has given a stream to each", async () => {
  await using node = await MemoryNode.start();
  const queue = new PicoClient({ url: node.pico }).queue("jobs");
  await queue.create();
  for (const value of [1, 2]) await queue.job(await queue.send(value, { output: true })).outputStream();
  expect(namesOf(await ok(null, `${node.admin}/admin/catalog?groupOutputs=true`))).toEqual(["/jobs", "/jobs/output/"]);
});

test("a page ends before a queue that cannot be reached, and the next one fails until it can", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const name = await addResult(queue);
  await queue.node.create("/later");
  const other = await cluster.start(2);
  cluster.unreachable.add(1);
  const first = await cluster.during(ok(null, `${other.url}/?outputs=true`));
  expect(namesOf(first)).toEqual(["/jobs"]);
  const nextUrl = `${other.url}/?outputs=true&cursor=${first.next}`;
  expect(await cluster.during(statusOf(null, nextUrl))).toBe(503);
  expect(namesOf(await cluster.during(ok(null, `${other.url}/?prefix=/l`)))).toEqual(["/later"]);
  cluster.unreachable.delete(1);
  expect(namesOf(await cluster.during(ok(null, nextUrl)))).toEqual([name, "/later"]);
});

test("a list needs neither the database nor the node of a queue that has had no output", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const name = await addResult(queue);
  const other = await cluster.start(2);
  await cluster.during(new JobRequests(cluster, other, "plain").call("PUT", "", {}));
  await cluster.clock.advance(1000);
  expect(other.core.cluster.isOwnedHere(other.core.metadata.view.streamByName("queue plain"))).toBe(true);
  cluster.unreachable.add(2);
  cluster.isDatabaseDown = true;
  const page = await cluster.during(ok(null, `${queue.node.url}/?outputs=true`));
  expect([namesOf(page), page.next]).toEqual([["/jobs", name, "/plain"], undefined]);
});

test("lists and the catalog show a token only the outputs that it covers", async () => {
  await using node = await MemoryNode.start({ auth: AUTH });
  const names = await addResults(node, "a", 3, ROOT);
  await addResults(node, "b", 1, ROOT);
  const scope = { audiences: ["pico", "admin"], ops: ["list"] };
  const ofQueue = await issue(node, { ...scope, streams: [{ prefix: "/a/" }] });
  const ofOne = await issue(node, { ...scope, streams: [{ exact: names[1] }] });
  expect(names).toHaveLength(3);
  expect(namesOf(await ok(ofQueue, `${node.admin}/admin/catalog`))).toEqual(names);
  expect((await ok(ofQueue, `${node.admin}/admin/catalog?folders=true`)).items).toEqual([{ kind: "folder", name: "/a/", count: 3 }]);
  const grouped = await ok(ofQueue, `${node.admin}/admin/catalog?groupOutputs=true`);
  expect(grouped.items).toEqual([{ kind: "folder", name: "/a/output/", count: 0, hasOutputs: true }]);
  expect(await statusOf(ofQueue, `${node.pico}/?prefix=/b/`)).toBe(403);
  expect(namesOf(await ok(ofOne, `${node.pico}/?prefix=${names[1]}`))).toEqual([names[1]]);
  expect((await ok(ofOne, `${node.admin}/admin/catalog`)).items).toMatchObject([{ name: names[1], closed: true, bytes: null }]);
});
