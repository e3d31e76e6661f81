/** Balancing while streams are created and deleted all the time, as chats and jobs with steps do. */
import { expect, test } from "bun:test";
import { settled } from "../../../support/manual-clock.ts";
import { create, NodeGroup, ownerOf } from "../node-group.ts";

const ROUNDS = 8;
const STREAMS_PER_ROUND = 10;

test("a long-lived stream moves at most once, although its node keeps creating short-lived ones", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  await group.start(2);
  await create(first, "/long-lived");
  await group.clock.advance(12_000);

  const ownerNodeOf = (name) => group.nodes[ownerOf(first, name) - 1];
  const names = [];
  let moveCount = 0;
  for (let round = 0; round < ROUNDS; round++) {
    const owner = ownerNodeOf("/long-lived");
    for (const name of names.splice(0, names.length - STREAMS_PER_ROUND)) await settled(ownerNodeOf(name).cluster.delete(name));
    for (let at = 0; at < STREAMS_PER_ROUND; at++) {
      names.push(`/short-lived/${round}/${at}`);
      await create(owner, names.at(-1));
    }
    await group.clock.advance(5000);

    if (ownerNodeOf("/long-lived") !== owner) moveCount += 1;
    const countOnFirst = names.filter((name) => ownerOf(first, name) === 1).length;
    expect(Math.abs(countOnFirst - names.length / 2)).toBeLessThanOrEqual(3);
  }
  expect(moveCount).toBeLessThanOrEqual(1);
}, 120_000);

test("streams that have moved before move again if their node has no others", async () => {
  using group = new NodeGroup();
  const first = await group.start(1);
  await group.start(2);
  const names = Array.from({ length: 20 }, (_, at) => `/stream/${at}`);
  for (const name of names) await create(first, name);
  await group.clock.advance(15_000);
  const moved = names.filter((name) => ownerOf(first, name) === 2);
  expect(moved).toHaveLength(10);

  for (const name of names.filter((each) => !moved.includes(each))) await settled(first.cluster.delete(name));
  await group.clock.advance(5000);
  expect(moved.filter((name) => ownerOf(first, name) === 1)).toEqual(moved.slice(5));
}, 120_000);
