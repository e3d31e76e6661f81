/** Runs the handlers that the guides to workflows and child jobs show. `test/client/examples.ci.test.ts` checks their types. */
import { afterAll, expect, test } from "bun:test";
import { PermanentError, type QueueMessage, type QueueSchemas, type Schema, type TypedMessage, unchecked } from "../../src/client/index.ts";
import { fastForward } from "../../src/testing/index.ts";
import { Scene } from "../client/queue/step-scene.ts";
import { QUIETLY, useSharedNode } from "../client/queue/typed/shared-node.ts";
import { eventually } from "../support/eventually.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";
import { importBlock } from "./import-block.ts";

const DAY_MS = 86_400_000;
const ALBUM_SCHEMAS = { body: unchecked<string[]>(), result: unchecked() };

const { client, newQueue } = useSharedNode();
const folder = await makeTemporaryFolder();
afterAll(() => folder[Symbol.asyncDispose]());

const { handleOrder, orderSchemas } = await importBlock(folder, "workflows.md", "orders.ts");
const { handleBackfill } = await importBlock(folder, "workflows.md", "backfills.ts");
const { handleAlbum, photoSchemas } = await importBlock(folder, "child-jobs.md", "albums.ts");
const { handleNewsletter } = await importBlock(folder, "child-jobs.md", "newsletter.ts");
const { handleCheckout, paymentSchemas } = await importBlock(folder, "child-jobs.md", "checkout.ts");

function resize(job: TypedMessage): string {
  if (job.data === "broken") throw new PermanentError("not an image");
  return `/small/${job.data}`;
}

function pay(job: TypedMessage): string {
  if (job.data === 0) throw new PermanentError("declined");
  return "paid";
}

test.each([
  ["is shipped after its approval", true, 0, ["charge", "ship"]],
  ["is refunded without an approval", false, 0, ["charge", "refund"]],
  ["is not refunded if the carrier recovers", true, 2, ["charge", "ship"]],
  ["is refunded if the carrier stays down, and not shipped by a redrive", true, 3, ["charge", "refund"]],
])("an order %s", async (_name, isApproved, failureCount, expected) => {
  const orders = await newQueue<{ body: Schema; signals: { approval: Schema } }>(orderSchemas);
  const calls: string[] = [];
  let attemptCount = 0;
  const shop = {
    charge: () => calls.push("charge"),
    refund: () => calls.push("refund"),
    ship: () => (++attemptCount <= failureCount ? Promise.reject(new Error("the carrier is down")) : calls.push("ship")),
  };
  const order = orders.job(await orders.send({ cents: 100 }));
  if (isApproved) await order.signal("approval");
  const work = () => orders.work((job) => handleOrder(job, shop), QUIETLY);
  await Promise.all([work(), isApproved || fastForward(order, { timeOut: ["approval"] })]);
  expect(await orders.redrive()).toBe(failureCount === 3 ? 1 : 0);
  await work();
  expect(calls).toEqual(expected);
});

test.each([
  ["holds up a waiting job", 1, "cooling off"],
  ["spares a job that has stored an earlier version", 2, "succeeded"],
])("an added sleep %s", async (_name, firstVersionThatSleeps, expected) => {
  await using scene = await Scene.withJob();
  const handlerOf = (release: number) => async (job: QueueMessage) => {
    const version = await job.step("version", () => release);
    if (release === 2 && version >= firstVersionThatSleeps) await job.sleep("cooling off", DAY_MS);
    await job.waitFor("approval", DAY_MS);
  };
  await scene.deliver(handlerOf(1));
  await scene.job.signal("approval");
  await scene.deliver(handlerOf(2));
  const { wait, outcome } = await scene.job.describe();
  expect(wait?.name ?? outcome).toBe(expected);
});

test("a backfill goes on in the next worker, in the same attempt", async () => {
  const backfills = await newQueue({ body: unchecked() });
  await backfills.send(["users", "orders"]);
  const copies: string[] = [];
  for (const worker of ["old", "new"]) {
    const stopping = new AbortController();
    const handle = (job: TypedMessage) =>
      handleBackfill(job, stopping.signal, (table: string) => {
        copies.push(`${worker} ${table} ${job.attempt}`);
        if (worker === "old") stopping.abort();
      });
    await backfills.work(handle, { signal: stopping.signal, untilEmpty: true });
  }
  expect(copies).toEqual(["old users 1", "new orders 1"]);
});

test("an album lists the photo that has failed", async () => {
  const albums = await newQueue(ALBUM_SCHEMAS);
  const photos = await newQueue<QueueSchemas>(photoSchemas);
  const album = albums.job(await albums.send(["broken", "fine"]));
  const stop = new AbortController();
  const resizing = photos.work(resize, { signal: stop.signal, onError() {} });
  await albums.work((job) => handleAlbum(job, photos), QUIETLY);
  stop.abort();
  await resizing;
  expect(await album.result()).toEqual({ urls: ["/small/fine"], failed: ["broken"] });
});

test("an album that times out cancels its photo", async () => {
  const albums = await newQueue(ALBUM_SCHEMAS);
  const photos = await newQueue<QueueSchemas>(photoSchemas);
  const album = albums.job(await albums.send(["slow"]));
  const running = albums.work((job) => handleAlbum(job, photos), QUIETLY);
  const [photo] = await photos.receive({ waitMs: 30_000 });
  await eventually(async () => (await album.describe()).wait !== undefined);
  await album.retry();
  await running;
  expect(await album.result()).toEqual({ timedOut: true });
  await expect(photos.job(photo?.ref ?? "").result()).rejects.toMatchObject({ outcome: "cancelled" });
});

test("a checkout releases its stock only if the payment has died", async () => {
  const checkouts = await newQueue<QueueSchemas>(paymentSchemas);
  const payments = await newQueue<QueueSchemas>(paymentSchemas);
  const refs = await Promise.all([100, 0].map((cents) => checkouts.send(cents)));
  let releaseCount = 0;
  const stop = new AbortController();
  const paying = payments.work(pay, { signal: stop.signal, onError() {} });
  await checkouts.work((job) => handleCheckout(job, payments, () => releaseCount++), QUIETLY);
  stop.abort();
  await paying;
  expect(await Promise.all(refs.map((ref) => checkouts.job(ref).result()))).toEqual(["paid", "not paid"]);
  expect(releaseCount).toBe(1);
});

test("a newsletter keeps its list if someone subscribes while it sleeps", async () => {
  const newsletters = client().queue("newsletters");
  const emails = client().queue("emails");
  await Promise.all([newsletters.create({ attemptsMax: 1 }), emails.create()]);
  const newsletter = newsletters.job(await newsletters.send("January", { output: true }));
  const subscribers = ["ada"];
  const running = newsletters.work((job) => handleNewsletter(job, emails, () => [...subscribers]), QUIETLY);
  await eventually("the newsletter sleeps", async () => (await newsletter.describe()).state === "delayed");
  subscribers.push("grace");
  const mailed: unknown[] = [];
  await emails.work((job) => mailed.push(job.json()), QUIETLY);
  await running;
  await newsletter.result();
  expect(mailed).toEqual([{ to: "ada" }]);
});

test("a trip goes on after its flight and itself are redriven, and books its hotel once", async () => {
  const trips = client().queue("trips");
  const flights = client().queue("flights");
  const hotels = client().queue("hotels");
  await Promise.all([trips, flights, hotels].map((queue) => queue.create({ attemptsMax: 1 })));
  const trip = trips.job(await trips.send("Rome", { output: true }));
  let isAirlineDown = true;
  let roomCount = 0;
  async function bookTrip(job: QueueMessage) {
    const [flight, hotel] = await Promise.all([job.call("flight", flights, job.json()), job.call("hotel", hotels, job.json())]);
    return { flight, hotel };
  }
  function handle(job: QueueMessage) {
    if (job.queue === "trips") return bookTrip(job);
    if (job.queue === "hotels") return `room ${++roomCount}`;
    if (isAirlineDown) throw new Error("the airline is down");
    return "seat 7";
  }

  await client().work(["trips", "flights", "hotels"], handle, QUIETLY);
  await expect(trip.result()).rejects.toThrow("the airline is down");
  isAirlineDown = false;
  await flights.redrive();
  await trips.redrive();
  await client().work(["trips", "flights", "hotels"], handle, QUIETLY);
  expect(await trip.result()).toEqual({ flight: "seat 7", hotel: "room 1" });
});
