/** Runs the handlers that the guide to messages shows. `test/client/examples.ci.test.ts` checks their types. */
import { afterAll, expect, test } from "bun:test";
import { unchecked } from "../../src/client/index.ts";
import { fastForward } from "../../src/testing/index.ts";
import { QUIETLY, useSharedNode } from "../client/queue/typed/shared-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { importBlock } from "./import-block.ts";

const { newQueue } = useSharedNode();
const folder = await makeTemporaryFolder();
afterAll(() => folder[Symbol.asyncDispose]());

const { handleChat } = await importBlock(folder, "messages.md", "chats.ts");
const { handleChanges } = await importBlock(folder, "messages.md", "changes.ts");
const { handleCart } = await importBlock(folder, "messages.md", "carts.ts");
const { handlePurchase } = await importBlock(folder, "messages.md", "purchases.ts");

const newOrderedQueue = () => newQueue({ body: unchecked() }, { ordered: true });

/** Sends the bodies with one key, and works them while the named waits of the first job time out. Returns their jobs. */
async function run(queue, bodies, handler, timeOut: string[] = []) {
  const jobs = [];
  for (const body of bodies) jobs.push(queue.job(await queue.send(body, { key: "ada" })));
  await Promise.all([queue.work(handler, QUIETLY), fastForward(jobs[0], { timeOut })]);
  return jobs;
}

test("a chat answers each message with the history so far", async () => {
  const histories: string[] = [];
  const reply = async (history: string[]) => `reply ${histories.push(history.join(", "))}`;
  const [chat, message] = await run(await newOrderedQueue(), ["a", "b", "c"], (job) => handleChat(job, reply), ["message 3"]);
  expect(histories).toEqual(["a", "a, reply 1, b", "a, reply 1, b, reply 2, c"]);
  expect(await message.describe()).toMatchObject({ outcome: "taken", takenBy: (await chat.describe()).ref });
});

test("a debounce indexes only the last change", async () => {
  const indexed: number[] = [];
  await run(await newOrderedQueue(), [1, 2, 3], (job) => handleChanges(job, (version) => indexed.push(version)), ["change 3"]);
  expect(indexed).toEqual([3]);
});

test("a campaign restarts at a change of the cart, and an empty cart ends it", async () => {
  const carts = await newOrderedQueue();
  const reminders: string[] = [];
  const cart = carts.job(await carts.send(["tea"], { key: "ada" }));
  const remind = (items, day) => void reminders.push(`day ${day}: ${items}`);
  const working = carts.work((job) => handleCart(job, remind), QUIETLY);
  await fastForward(cart, { timeOut: ["change 1"] });
  await carts.send(["tea", "milk"], { key: "ada" });
  await fastForward(cart, { timeOut: ["change 3"] });
  await carts.send([], { key: "ada" });
  await working;
  expect(reminders).toEqual(["day 1: tea", "day 1: tea,milk"]);
});

test("a purchase is refunded if it is cancelled in time, and a late cancel runs by itself", async () => {
  const calls: string[] = [];
  const shop = Object.fromEntries(["charge", "refund", "ship", "refuseCancellation"].map((name) => [name, () => calls.push(name)]));
  const handler = (job) => handlePurchase(job, shop);
  const order = { type: "order", cents: 100 };
  const purchases = await newOrderedQueue();
  await run(purchases, [order, { type: "cancel" }], handler);
  expect(calls.splice(0)).toEqual(["charge", "refund"]);
  await run(purchases, [order], handler, ["cancellation"]);
  await run(purchases, [{ type: "cancel" }], handler);
  expect(calls).toEqual(["charge", "ship", "refuseCancellation"]);
});
