import { expect, spyOn, test } from "bun:test";
import { UncommittedEnds } from "../../src/client/group/uncommitted-ends.ts";
import { PicoClient } from "../../src/client/index.ts";
import { ManualClock } from "../support/manual-clock.ts";
import { MemoryNode } from "../support/memory-node.ts";

test("a loop that ends before a segment's children warns of the missing commit", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  await using node = await MemoryNode.start();
  const client = new PicoClient({ url: node.pico });
  const topic = client.topic("/t");
  await topic.create({ segments: { min: 1, max: 8 } });
  await topic.append([{ key: "k", body: "a" }]);
  await topic.split(0);
  const consume = (group: string) => client.group(group).consume("/t", { live: "off", autoCommit: false });
  for await (const batch of consume("commits")) await batch.commit();
  expect(warn.mock.calls).toEqual([]);
  await Array.fromAsync(consume("forgets"));
  expect(warn.mock.calls).toEqual([[expect.stringContaining("the end of /t?segment=0 is not committed")]]);
});

test("a live loop is warned once, unless it commits the end or gives the segment up in time", async () => {
  using warn = spyOn(console, "warn").mockImplementation(() => {});
  const clock = new ManualClock();
  const ends = new UncommittedEnds(clock);
  const units = [0, 1, 2].map((segment) => ({ unit: `/t?segment=${segment}`, name: "/t", segment, committed: 0 }));
  for (const unit of units) ends.watch(unit, 5);
  await clock.advance(29_000);
  units[0].committed = 5;
  ends.forget(units[1]);
  await clock.advance(100_000);
  expect(warn.mock.calls).toEqual([[expect.stringContaining("/t?segment=2")]]);
});
