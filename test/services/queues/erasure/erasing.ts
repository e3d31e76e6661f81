/** Erases a key from a queue's source, and follows the erasure on a manual clock. */
import { expect, spyOn } from "bun:test";
import { tableExportOf } from "../../../../src/metadata/apply/table-scope.ts";
import { ClusterStreams } from "../../../../src/services/cluster/cluster-streams.ts";
import { ErasedJobRemoval } from "../../../../src/services/queues/service/erased-job-removal.ts";
import { DEAD_LETTER_QUEUE_LABEL } from "../../../../src/wire/queue-settings.ts";
import { eventually } from "../../../support/eventually.ts";
import { holdersOf } from "../../erasure/stored-bytes.ts";
import { JobRequests } from "../job-requests.ts";
import { bodiesOf } from "../queue-requests.ts";

export const ERASED = { key: "ann", body: "secret" };
export const OTHER = { key: "bob", body: "other" };
export const NO_JOBS = { ready: 0, leased: 0, delayed: 0, dead: 0, lost: 0 };
export const WITH_DEAD_LETTER_QUEUE = { deadLetters: "/failed", labels: { [DEAD_LETTER_QUEUE_LABEL]: "failed" } };

export async function startErasure({ cluster, node, source }: JobRequests): Promise<void> {
  await cluster.during(node.core.erasures.start(source, [Buffer.from(ERASED.key)]));
}

export async function followErasure({ cluster, node, source }: JobRequests, isReached: (status) => boolean): Promise<void> {
  let status = await cluster.during(node.core.erasures.status(source));
  for (let round = 0; !isReached(status); round++) {
    if (round === 200) throw new Error(`the erasure is stuck: ${JSON.stringify(status)}`);
    await cluster.clock.advance(250);
    status = await cluster.during(node.core.erasures.status(source));
  }
}

export function untilUnreadable(queue: JobRequests): Promise<void> {
  return followErasure(queue, ({ milestone }) => milestone !== "started");
}

export async function erase(queue: JobRequests): Promise<void> {
  await startErasure(queue);
  await untilUnreadable(queue);
}

/** Keeps the erasure from asking the queues in this stage, until the result is disposed of. */
export function holdRemoval(stage = "readers") {
  const { removeSome } = ErasedJobRemoval.prototype;
  return spyOn(ErasedJobRemoval.prototype, "removeSome").mockImplementation(async function (scopeId) {
    return tableExportOf(this.deps.metadata.view, scopeId)?.erasure?.stage !== stage && removeSome.call(this, scopeId);
  });
}

/** Until the result is disposed of, dead letters are written as in release 0.11.0. */
export function withoutOriginsInLetters() {
  const { appendCopies } = ClusterStreams.prototype;
  return spyOn(ClusterStreams.prototype, "appendCopies").mockImplementation(function (name, source, records, ...others) {
    const old = records.map((record) => ({ ...record, headers: record.headers.filter((header) => header.name !== "pico-origins") }));
    return appendCopies.call(this, name, source, old, ...others);
  });
}

export async function createSibling(queue: JobRequests, name: string, settings: object = {}): Promise<JobRequests> {
  const sibling = new JobRequests(queue.cluster, queue.node, name, settings.source);
  await sibling.call("PUT", "", settings);
  return sibling;
}

export async function listed(queue: JobRequests, state: string): Promise<string[]> {
  return bodiesOf((await queue.call("GET", `/messages?state=${state}`)).messages);
}

export async function postDead(queue: JobRequests, ...jobs: object[]): Promise<string[]> {
  const refs = [];
  for (const job of jobs) refs.push(await queue.post(job));
  await queue.rejectAll();
  await queue.dead();
  return refs;
}

export function untilTrimmed({ cluster, node, source }: JobRequests): Promise<void> {
  return eventually(`${source} is trimmed`, async () => {
    await cluster.clock.advance(10_000);
    const { headers } = await fetch(node.url + source, { method: "HEAD" });
    return Number(headers.get("pico-start-seq")) > 0 && headers.get("pico-start-seq") === headers.get("pico-next-seq");
  });
}

export function statusOf({ cluster, node, source }: JobRequests) {
  return cluster.during(node.core.erasures.status(source));
}

/** Leaves out the places that every erasure names. */
export async function unreachedOf(queue: JobRequests): Promise<string[]> {
  return (await statusOf(queue)).unreached.filter((place) => !/backups|bucket|Postgres/.test(place));
}

export async function expectBytesGone(queue: JobRequests): Promise<void> {
  const { cluster, node } = queue;
  for (let round = 0; round < 60 && (await statusOf(queue)).milestone !== "gone"; round++) await cluster.clock.advance(5000);
  expect(await statusOf(queue)).toMatchObject({ milestone: "gone" });
  expect(await holdersOf(cluster, node.core, ERASED.body)).toEqual([]);
}

/** Returns the words that the tests use as bodies, however deep they are in finished jobs. */
export async function wordsIn({ node }: JobRequests, stream: string): Promise<string[]> {
  return (await node.records(stream)).flatMap(({ body }) => body.match(/secret|other|later|unrelated/) ?? []);
}

export async function postDone(queue: JobRequests, ...jobs: object[]): Promise<void> {
  for (const job of jobs) await queue.post(job);
  await queue.ackAll();
  await queue.cluster.clock.advance(1000);
}
