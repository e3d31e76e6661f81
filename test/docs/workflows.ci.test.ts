/** Runs the handlers that the guides to workflows and child jobs show. `test/client/examples.ci.test.ts` checks their types. */
import { afterAll, expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { PermanentError, type QueueSchemas, type Schema, type TypedMessage, unchecked } from "../../src/client/index.ts";
import { QUIETLY, useSharedNode } from "../client/queue/typed/shared-node.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const ROOT = join(import.meta.dir, "../..");
const ALBUM_SCHEMAS = { body: unchecked<string[]>(), result: unchecked() };

const { newQueue } = useSharedNode();
const folder = await makeTemporaryFolder();
afterAll(() => folder[Symbol.asyncDispose]());

/** Imports the block whose first line names this file. */
function importBlock(guide: string, file: string) {
  const page = readFileSync(join(ROOT, "docs/guides", guide), "utf8");
  const block = page.split(/^```.*\n/m).find((text) => text.startsWith(`// ${file}\n`));
  if (block === undefined) throw new Error(`${guide} has no block for ${file}`);
  const code = block
    .replace('"picomq/client"', JSON.stringify(join(ROOT, "src/client/index.ts")))
    .replace('"zod"', JSON.stringify(Bun.resolveSync("zod", ROOT)));
  const path = join(folder.path, file);
  writeFileSync(path, code);
  return import(path);
}

const { handleOrder, orderSchemas } = await importBlock("workflows.md", "orders.ts");
const { skipWait } = await importBlock("workflows.md", "skip-wait.ts");
const { handleAlbum, photoSchemas } = await importBlock("child-jobs.md", "albums.ts");
const { handleCheckout, paymentSchemas } = await importBlock("child-jobs.md", "checkout.ts");

function resize(message: TypedMessage): string {
  if (message.data === "broken") throw new PermanentError("not an image");
  return `/small/${message.data}`;
}

function pay(message: TypedMessage): string {
  if (message.data === 0) throw new PermanentError("declined");
  return "paid";
}

test("an order is shipped after its approval, and refunded without one", async () => {
  const orders = await newQueue<{ body: Schema; signals: { approval: Schema } }>(orderSchemas);
  const calls: string[] = [];
  const shop = {
    charge(cents: number) {
      calls.push(`charge ${cents}`);
      return `#${cents}`;
    },
    refund: (chargeId: string) => calls.push(`refund ${chargeId}`),
    ship: (chargeId: string) => calls.push(`ship ${chargeId}`),
  };
  const approved = orders.job(await orders.send({ cents: 100 }));
  const forgotten = orders.job(await orders.send({ cents: 200 }));
  await approved.signal("approval", true);
  await Promise.all([orders.work((message) => handleOrder(message, shop), { untilEmpty: true }), skipWait(forgotten)]);
  expect(calls).toEqual(["charge 100", "ship #100", "charge 200", "refund #200"]);
});

test("an album lists the photo that has failed", async () => {
  const albums = await newQueue(ALBUM_SCHEMAS);
  const photos = await newQueue<QueueSchemas>(photoSchemas);
  const album = albums.job(await albums.send(["broken", "fine"]));
  const stop = new AbortController();
  const resizing = photos.work(resize, { signal: stop.signal, onError() {} });
  await albums.work((message) => handleAlbum(message, photos), QUIETLY);
  stop.abort();
  await resizing;
  expect(await album.result()).toEqual({ urls: ["/small/fine"], failed: ["broken"] });
});

test("an album that times out cancels its photo", async () => {
  const albums = await newQueue(ALBUM_SCHEMAS);
  const photos = await newQueue<QueueSchemas>(photoSchemas);
  const album = albums.job(await albums.send(["slow"]));
  const running = albums.work((message) => handleAlbum(message, photos), QUIETLY);
  const [photo] = await photos.receive({ waitMs: 30_000 });
  await skipWait(album);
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
  await checkouts.work((message) => handleCheckout(message, payments, () => releaseCount++), QUIETLY);
  stop.abort();
  await paying;
  expect(await Promise.all(refs.map((ref) => checkouts.job(ref).result()))).toEqual(["paid", "not paid"]);
  expect(releaseCount).toBe(1);
});
