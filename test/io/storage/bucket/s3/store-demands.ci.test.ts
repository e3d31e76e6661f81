/** Tests stores that throttle, demand checksums or delete slowly. */
import { afterEach, beforeEach, expect, test } from "bun:test";
import { BucketObjectStore } from "../../../../../src/io/storage/bucket/bucket-object-store.ts";
import type { Clock } from "../../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../../src/lib/random.ts";
import { eventually } from "../../../../support/eventually.ts";
import { FAKE_BUCKET, type FakeAnswer, type FakeRequest, FakeS3, type Habits, refusal } from "../../../../support/fake-s3.ts";
import { HastyClock } from "../../../../support/hasty-clock.ts";
import { useTestCredentials } from "../../../../support/minio.ts";
import { digestOf } from "../../../../support/payload-bytes.ts";
import { silentLog } from "../../../../support/silent-log.ts";
import { SteppedClock } from "../../../../support/stepped-clock.ts";

const BYTES = new Uint8Array([1, 2, 3]);
const puts = ({ method }: FakeRequest): boolean => method === "PUT";
const batches = ({ method }: FakeRequest): boolean => method === "POST";
const hasChecksum = ({ headers }: FakeRequest): boolean => "x-amz-checksum-sha256" in headers;
const keyCountOf = ({ body }: FakeRequest): number => new TextDecoder().decode(body).split("<Key>").length - 1;

const closing: (() => unknown)[] = [];
beforeEach(() => void closing.push(useTestCredentials()));
afterEach(async () => {
  for (const close of closing.splice(0).reverse()) await close();
});

async function setUp(habits: Habits = {}, clock: Clock = new HastyClock()) {
  const fake = await FakeS3.start(habits);
  const config = {
    bucket: FAKE_BUCKET,
    prefix: "",
    region: null,
    endpoint: fake.endpoint,
    isPathStyle: null,
    isExpress: false,
    encryption: null,
  };
  const store = await BucketObjectStore.open({ config, clock, random: systemRandom, log: silentLog });
  closing.push(
    () => fake.stop(),
    () => store.close(),
  );
  const stream = (key: string) => store.createStreamed(key, new Blob([BYTES]).stream(), digestOf(BYTES));
  return { fake, store, stream };
}

test.each([
  [400, "ThrottlingException"],
  [400, "KMS.ThrottlingException"],
  [400, "Throttling"],
  [400, "TooManyRequestsException"],
  [403, "RequestLimitExceeded"],
  [400, "SlowDown"],
])("every call retries a %d %s, and deletes stay batched", async (status, code) => {
  const { fake, store } = await setUp();
  fake.plan(() => fake.requests.length % 2 === 1, { kind: "answer", answer: refusal(status, code) }, 1000);
  expect(await store.create("a/1", BYTES)).toBe("created");
  if (status === 400) expect(await store.create("a/1", BYTES)).toBe("exists");
  expect(await store.read("a/1")).toEqual(BYTES);
  expect((await store.list("a/", { after: null, limit: 5 })).objects).toHaveLength(1);
  expect((await store.delete(["a/1", "a/2"])).every(({ deleted }) => deleted)).toBe(true);
  expect([fake.count(batches), fake.count(({ method }) => method === "DELETE")]).toEqual([2, 0]);
});

test("a bucket with Object Lock gets checksums after one rejection", async () => {
  const { fake, store, stream } = await setUp({ requiresChecksums: true });
  expect([await store.create("a/1", BYTES), await store.create("a/2", BYTES), await stream("a/3")]).toEqual([
    "created",
    "created",
    "created",
  ]);
  expect(fake.requests.map(hasChecksum)).toEqual([false, true, true, true]);
  await store.delete(["a/1", "a/2", "a/3"]);
  expect([fake.objects.size, fake.count(batches), fake.requests.length]).toEqual([0, 1, 5]);
});

test("a stream succeeds as the first write to a bucket with Object Lock", async () => {
  const { stream } = await setUp({ requiresChecksums: true });
  expect(await stream("a/1")).toBe("created");
});

test("other buckets get no checksum, until Object Lock is turned on", async () => {
  const { fake, store, stream } = await setUp();
  await store.create("a/1", BYTES);
  await stream("a/2");
  expect(fake.count(hasChecksum)).toBe(0);
  fake.habits = { requiresChecksums: true };
  expect(await store.create("a/3", BYTES)).toBe("created");
});

test("a store that rejects checksums fails only the first stream, as retryable", async () => {
  const { fake, stream } = await setUp({ refusesChecksums: true });
  expect(await stream("a/1").catch((error: unknown) => error)).toMatchObject({ code: "storage_failed", details: { isRetryable: true } });
  expect(await stream("a/1")).toBe("created");
  expect(fake.count(puts)).toBe(2);
});

const KEYS = Array.from({ length: 1000 }, (_, at) => `d/${at}`);

test.each([10, 200])(
  "1,000 keys are deleted from a store that needs %d ms for each",
  async (keyMs) => {
    const clock = new SteppedClock(Date.now());
    const { fake, store } = await setUp({}, clock);
    const isTooSlow = (request: FakeRequest) => keyCountOf(request) * keyMs >= 6_000;
    const timeOut = (request: FakeRequest) => {
      if (isTooSlow(request)) void clock.advance(6_000);
      return isTooSlow(request);
    };
    const takeTime = (answer: FakeAnswer) => {
      clock.stall(keyCountOf(fake.requests.at(-1) as FakeRequest) * keyMs);
      return answer;
    };
    fake.plan((request) => batches(request) && timeOut(request), { kind: "silence" }, 1000);
    fake.plan(batches, { kind: "change", change: takeTime }, 1000);
    expect(await store.delete(KEYS)).toEqual(KEYS.map((key) => ({ key, deleted: true })));
    const timeouts = fake.count(isTooSlow);
    await store.delete(KEYS);
    expect(fake.count(isTooSlow)).toBe(timeouts);

    fake.forget();
    for (let round = 0; round < 3; round++) await store.delete(KEYS);
    expect(keyCountOf(fake.requests.at(-1) as FakeRequest)).toBe(1000);
  },
  180_000,
);

test("if a later batch fails, the keys of earlier ones count as deleted", async () => {
  const clock = new SteppedClock(Date.now());
  const { fake, store } = await setUp({}, clock);
  fake.plan(batches, { kind: "silence" });
  fake.plan(batches, { kind: "change", change: (answer) => answer });
  fake.plan(batches, { kind: "answer", answer: refusal(500, "InternalError") }, 1000);
  const outcomes = store.delete(KEYS);
  await eventually(() => fake.requests.length > 0);
  await clock.advance(6_000);
  expect((await outcomes).map(({ deleted }) => deleted)).toEqual(KEYS.map((_, at) => at < 250));
}, 180_000);
