import { expect, spyOn, test } from "bun:test";
import { WorkQueue } from "../../../src/lib/async/work-queue.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import { Search } from "../../../src/services/search/search.ts";
import { record } from "../../support/test-node.ts";
import { PayloadCluster } from "../payloads/payload-cluster.ts";

test("a search whose response from another node was lost can be repeated", async () => {
  await using cluster = new PayloadCluster();
  const { core: owner } = await cluster.start(1);
  await cluster.during(owner.cluster.ensure("/orders"));
  await cluster.during(owner.cluster.append("/orders", [record("a"), record("b")]));
  const { core: other } = await cluster.start(2);
  const work = new WorkQueue({ monotonicMs: () => 0, soon: queueMicrotask });
  const { signal } = new AbortController();
  const [, search] = [owner, other].map((core) => new Search({ ...core, clock: cluster.clock, work, stopping: signal }));
  const request = { terms: { text: "b", header: [], where: [] }, sinceMs: null, untilMs: null, matchesMax: 10 };
  const find = () => cluster.during(search.find("/orders", request, undefined, signal));
  const serve = spyOn(owner.peers, "serve").mockImplementation(() => Promise.reject(new PicoError("unknown_outcome", "reset")));
  await expect(find()).rejects.toMatchObject({ code: "unavailable", message: expect.stringContaining("was lost") });
  serve.mockRestore();
  expect((await find()).matches.map((match) => match.record.offset)).toEqual([1]);
});
