/** A private job with `resends` takes over the id of a job that has ended. */
import { expect, test } from "bun:test";
import { PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { deadJob, kill, rerun } from "./dead-jobs.ts";

const id = "order-7";
const resend = (queue: JobRequests, ref: string) => queue.call("POST", "/messages", { body: "again", id, private: true, resends: ref });

/** Each ends a job with the id, and returns its reference. */
const ENDINGS: Record<string, (queue: JobRequests) => Promise<string>> = {
  async cancelled(queue) {
    const ref = await queue.post({ id });
    await queue.cancel(ref);
    return ref;
  },
  async succeeded(queue) {
    const ref = await queue.post({ id });
    await queue.ackAll();
    return ref;
  },
  async "succeeded in a rerun"(queue) {
    const ref = await rerun(queue, (await deadJob(queue, [], { id })).ref);
    await queue.ackAll();
    return ref;
  },
  died: async (queue) => (await deadJob(queue, [], { id })).ref,
};

test.each(Object.keys(ENDINGS))("the id of a job that has %s leads to its copy, which a repeat returns", async (ending) => {
  await using cluster = new PayloadCluster();
  let queue = await JobRequests.create(cluster);
  const first = await ENDINGS[ending](queue);
  await cluster.clock.advance(10);
  const sent = await resend(queue, first);
  expect(sent).toEqual({ ref: expect.not.stringMatching(first) });
  queue = await queue.restart();
  expect([await queue.refOf(id), await resend(queue, first)]).toEqual([sent.ref, { ref: sent.ref, isDuplicate: true }]);
  await queue.ackAll();
  expect([await queue.refOf(id), await resend(queue, first)]).toEqual([sent.ref, { ref: sent.ref, isDuplicate: true }]);
});

test("a repeat returns the copy even if that has died", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await ENDINGS.cancelled(queue);
  await cluster.clock.advance(10);
  const { ref } = await resend(queue, first);
  await kill(queue, await queue.receiveOne());
  await cluster.clock.advance(10);
  expect(await resend(queue, first)).toEqual({ ref, isDuplicate: true });
});

test.each(["cancelled", "died"])("a newer job in the backlog keeps the id of one that has %s", async (ending) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await ENDINGS[ending](queue);
  await cluster.clock.advance(10);
  const newer = await queue.post({ id, body: "corrected" });
  await cluster.clock.advance(10);
  expect(await resend(queue, first)).toEqual({ ref: newer, isDuplicate: true });
  expect(await queue.refsReceived()).toEqual([newer]);
});

test("a duplicate in the backlog neither stops the resend of its original nor runs", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const first = await ENDINGS.succeeded(queue);
  await queue.post({ id });
  await cluster.clock.advance(10);
  const sent = await resend(queue, first);
  expect(sent.isDuplicate).toBeUndefined();
  expect(await queue.refsReceived()).toEqual([sent.ref]);
});

test("an unfinished job keeps its id", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const ref = await queue.post({ id });
  await queue.receiveOne();
  expect(await resend(queue, ref)).toEqual({ ref, isDuplicate: true });
});

test("only a private job with an id can take an id over", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const resends = await ENDINGS.cancelled(queue);
  await expect(queue.post({ id, resends })).rejects.toThrow("only a private job with an id");
  await expect(queue.post({ private: true, resends })).rejects.toThrow("only a private job with an id");
});
