/** Consumer groups: the loop, its commits and handovers, and the handle's other methods. */
import { type Fetch, type GroupConsumeOptions, PicoClient, type PicoGroup, type PicoGroupBatch } from "../../../src/client/index.ts";
import { equal, isTrue } from "../../e2e/pico/expect.ts";
import { eventually } from "../../support/eventually.ts";
import { PASS } from "../case-stage.ts";
import { all, type ClientCase, expectError, take, WAIT_MS_MAX } from "../client-suite.ts";

const KEY_COUNT = 20;
const ELASTIC = { segments: { min: 1, max: 8 } };

type Batches = AsyncGenerator<PicoGroupBatch, void, undefined>;

/** Records whose bodies count up from `from`. */
function numbered(from: number, count: number): { readonly key: string; readonly body: string }[] {
  return range(from, count).map((value) => ({ key: `k${value % KEY_COUNT}`, body: String(value) }));
}

function range(from: number, count: number): number[] {
  return Array.from({ length: count }, (_, index) => from + index);
}

function valuesOf(batches: readonly PicoGroupBatch[]): number[] {
  return batches.flatMap(({ records }) => records.map((record) => Number(record.text())));
}

/** Checks that the values are those numbered records, once each and in order per key. */
function checkNumbered(values: readonly number[], from: number, count: number): void {
  const byKey = (left: number, right: number) => (left % KEY_COUNT) - (right % KEY_COUNT);
  equal([...values].sort(byKey), range(from, count).sort(byKey), "records by key");
}

async function drain(group: PicoGroup, name: string, options: GroupConsumeOptions = {}): Promise<number[]> {
  return valuesOf(await all(group.consume([name], { ...options, live: "off" })));
}

async function nextBatch(batches: Batches): Promise<PicoGroupBatch> {
  const { done, value } = await batches.next();
  if (done) throw new Error("the loop ended early");
  return value;
}

async function positionsOf(group: PicoGroup): Promise<Record<string, number>> {
  return Object.fromEntries(Object.entries(await group.offsets()).map(([unit, { position }]) => [unit, position]));
}

/** Runs a member that adds its records to `values`. The returned function aborts it, and waits until it has left. */
function startMember(group: PicoGroup, name: string, values: number[], options: GroupConsumeOptions = {}): () => Promise<void> {
  const stopping = new AbortController();
  const outcome = (async () => {
    for await (const batch of group.consume([name], { ...options, signal: stopping.signal })) values.push(...valuesOf([batch]));
  })().catch((error: unknown) => error);
  return async () => {
    stopping.abort();
    const error = await outcome;
    isTrue(error === stopping.signal.reason, `the loop rejects with the signal's reason, not ${error}`);
  };
}

export const groupCases: readonly ClientCase[] = [
  {
    name: "group: a batch has up to 512 KiB, unless the caller sets its size",
    async run({ pico, name }) {
      await pico.stream(name).create();
      await pico.stream(name).append(range(0, 10).map(() => ({ body: "x".repeat(64 * 1024) })));
      const firstCount = async (options: GroupConsumeOptions) =>
        (await take(pico.group(name).consume(name, options), 1))[0]?.records.length;
      equal(await firstCount({}), 8, "by default");
      equal(await firstCount({ bytesMax: 128 * 1024 }), 2, "with bytesMax");
    },
  },
  {
    name: "group: batches are small while retention is close, so that no unit waits long for its turn",
    async run({ pico, name }) {
      const stream = pico.stream(name);
      await stream.create({ retentionMs: 30 * 24 * 3600 * 1000 });
      await stream.append(range(0, 12).map(() => ({ body: "x".repeat(64 * 1024) })));
      const counts = async (count: number, options: GroupConsumeOptions = {}) =>
        (await take(pico.group(name).consume(name, options), count)).map(({ records }) => records.length);
      equal(await counts(1), [8], "while retention is far away");
      await stream.trim(1);
      equal(await counts(1, { bytesMax: 256 * 1024 }), [4], "with bytesMax");
      equal(await counts(6), [1, 1, 1, 1, 2, 3], "from the trim point");
    },
  },
  {
    name: "group: a break or an exception commits the finished batches, but not the current one",
    async run({ pico, name }) {
      const group = pico.group(name);
      await pico.stream(name).create();
      await pico.stream(name).append(numbered(0, 10));
      equal(valuesOf(await take(group.consume([name], { recordsMax: 2 }), 3)), range(0, 6), "before the break");
      equal(await positionsOf(group), { [name]: 4 }, "after the break");
      const failing = async () => {
        for await (const { next } of group.consume(name, { recordsMax: 2 })) if (next === 8) throw new Error("failed");
      };
      equal(await failing().catch(String), "Error: failed", "the loop's error");
      const { state, units } = await group.describe();
      equal([state, units], ["Empty", [{ unit: name, memberId: null, position: 6, tail: 10, lag: 4, blockedBy: [] }]], "description");
      equal([await drain(group, name), await drain(group, name)], [range(6, 4), []], "the rest");
    },
  },
  {
    name: "group: a group whose only member left before its first commit still has a lag",
    async run({ pico, name }) {
      const group = pico.group(name);
      await pico.stream(name).create();
      await pico.stream(name).append(numbered(0, 10));
      await take(group.consume([name]), 1);
      equal((await group.describe()).units, [{ unit: name, memberId: null, position: null, tail: 10, lag: 10, blockedBy: [] }], "units");
    },
  },
  {
    name: "group: a loop that is not live also reads the segments that its commits unlock",
    async run({ pico, name }) {
      const topic = pico.topic(`${name}/ü ?segment=1`);
      await topic.create(ELASTIC);
      await topic.append(numbered(0, 40));
      await topic.split(0);
      await topic.append(numbered(40, 40));
      await topic.merge(1, 2);
      await topic.split(3);
      await topic.append(numbered(80, 40));
      checkNumbered(await drain(pico.group(name), topic.name, { recordsMax: 7 }), 0, 120);
    },
  },
  {
    name: "group: members that join and leave during splits and merges get each record once, and each key in order",
    async run({ pico, name }) {
      const [topic, group] = [pico.topic(name), pico.group(name)];
      const values: number[] = [];
      const stopFirst = startMember(group, name, values, { recordsMax: 5 });
      await topic.create(ELASTIC);
      await topic.append(numbered(0, 100));
      await eventually(() => values.length >= 100, WAIT_MS_MAX);
      await topic.split(0);
      await topic.append(numbered(100, 200));
      const stopSecond = startMember(group, name, values, { recordsMax: 5, readsMax: 1 });
      await eventually(
        async () => (await group.describe()).members.filter(({ assignment }) => assignment.length === 1).length === 2,
        WAIT_MS_MAX,
      );
      await topic.append(numbered(300, 200));
      await topic.merge(1, 2);
      await stopFirst();
      await topic.append(numbered(500, 100));
      await eventually(() => values.length >= 600, WAIT_MS_MAX);
      await stopSecond();
      checkNumbered(values, 0, 600);
      equal((await group.describe()).members, [], "members");
    },
  },
  {
    name: "group: a revoked unit is handed over only after the loop has finished its batch",
    async run({ pico, name }) {
      const group = pico.group(name);
      const [first, second] = [`${name}/a`, `${name}/b`];
      for (const stream of [first, second]) await pico.stream(stream).create();
      await pico.stream(first).append(numbered(0, 4));
      await pico.stream(second).append(numbered(4, 4));
      const batches = group.consume([first, second], { recordsMax: 2 });
      const held = await nextBatch(batches);
      const values: number[] = [];
      const stop = startMember(group, held.name, values);
      await eventually(async () => {
        const { members } = await group.describe();
        return members.length === 2 && members.every(({ assignment }) => !assignment.includes(held.unit));
      }, WAIT_MS_MAX);
      equal(values, [], "while the batch is held");
      // The member may take one more batch of the unit before it learns of the change.
      const own = [held];
      while (own.at(-1)?.unit === held.unit) own.push(await nextBatch(batches));
      await pico.stream(held.name).append("8");
      await batches.return();
      await eventually(() => values.includes(8), WAIT_MS_MAX);
      await stop();
      equal([...valuesOf(own.slice(0, -1)), ...values.slice(0, -1)], range(held.name === first ? 0 : 4, 4), "records of the revoked unit");
    },
  },
  {
    name: "group: units take turns, within readsMax, and an idle one is still read",
    async run({ server, pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 6 });
      await topic.partition(0).append(numbered(0, 30));
      await topic.partition(4).append(numbered(30, 1));
      const reads = { open: 0, openMax: 0 };
      const counting: Fetch = (url, init) => {
        // Neither the check for a spare connection nor the wait for idle units reads a page.
        if (url.includes("/_groups/") || url.includes("seq=now") || url.endsWith("/_sys/wait")) return fetch(url, init);
        reads.openMax = Math.max(reads.openMax, ++reads.open);
        return fetch(url, init).finally(() => reads.open--);
      };
      const group = new PicoClient({ url: server.picoUrl, seams: { fetch: counting } }).group(name);
      const values: number[] = [];
      const stop = startMember(group, name, values, { recordsMax: 1, readsMax: 1 });
      await eventually(() => values.length === 31, WAIT_MS_MAX);
      await topic.partition(5).append(numbered(31, 1));
      await eventually(() => values.length === 32, WAIT_MS_MAX);
      await stop();
      equal([values.indexOf(30), reads.openMax], [1, 1], "the turn of the short partition, and the concurrent reads");
    },
  },
  {
    name: "group: without autoCommit, only batch.commit() commits, and the end of a sealed segment is reported",
    async run({ pico, name }) {
      const [topic, group] = [pico.topic(name), pico.group(name)];
      await topic.create(ELASTIC);
      await topic.append(numbered(0, 4));
      equal([await drain(group, name, { autoCommit: false }), await positionsOf(group)], [range(0, 4), {}], "without a commit");
      const batches = group.consume([name], { autoCommit: false });
      const first = await nextBatch(batches);
      await topic.split(0);
      await topic.append(numbered(4, 1));
      const end = await nextBatch(batches);
      equal([end.unit, end.segment, end.records.length, end.isEnd], [`${name}?segment=0`, 0, 0, true], "the end");
      await end.commit();
      await first.commit();
      const child = await nextBatch(batches);
      await batches.return();
      await expectError(child.commit(), "conflict");
      equal([valuesOf([child]), await positionsOf(group)], [[4], { [end.unit]: 4 }], "after the commit");
    },
  },
  {
    name: "group: from applies once, so sealed ancestors are finished and later segments are read from their start",
    async run({ pico, name }) {
      const [topic, group] = [pico.topic(name), pico.group(name)];
      await topic.create(ELASTIC);
      await topic.append(numbered(0, 20));
      await topic.split(0);
      await topic.append(numbered(20, 20));
      equal(await drain(group, name, { from: "tail" }), [], "at the tail");
      await topic.append(numbered(40, 20));
      await topic.merge(1, 2);
      await topic.append(numbered(60, 20));
      checkNumbered(await drain(group, name, { from: "tail" }), 40, 40);
      equal(await drain(group, `${name}/missing`, { from: "tail" }), [], "a missing stream");
    },
  },
  {
    name: "group: from does not skip a stream or topic that is created, or created again, while the consumer is stopped",
    async run({ pico, name }) {
      const [stream, topic, group] = [pico.stream(name), pico.topic(name), pico.group(name)];
      equal(await drain(group, name, { from: "tail" }), [], "before the stream exists");
      await stream.create();
      await stream.append(numbered(0, 3));
      equal(await drain(group, name, { from: "tail" }), [0, 1, 2], "after it was created");
      await stream.delete();
      await topic.create({ partitions: 2 });
      await topic.append(numbered(3, 20));
      checkNumbered(await drain(group, name, { from: "tail" }), 3, 20);
    },
  },
  {
    name: "group: from applies to a name that the group adds, even if the stream is newer than the group",
    async run({ pico, name }) {
      const [added, group] = [pico.stream(`${name}/added`), pico.group(name)];
      await drain(group, name, { from: "tail" });
      await added.create();
      await added.append(numbered(0, 3));
      equal(await all(group.consume([name, added.name], { from: "tail", live: "off" })), [], "batches");
      equal(await positionsOf(group), { [added.name]: 3 }, "committed");
    },
  },
  {
    name: "group: reset moves to the start, the tail or a time, and is rejected while there are members",
    async run({ pico, name }) {
      const [topic, group] = [pico.topic(name), pico.group(name)];
      await topic.create(ELASTIC);
      const since = ((await topic.append(numbered(0, 20))).parts[0]?.timestampMs ?? 0) + 1;
      await eventually(() => Date.now() > since + 1, WAIT_MS_MAX);
      await topic.append(numbered(20, 20));
      await topic.split(0);
      await topic.append(numbered(40, 20));
      await expectError(group.reset({ to: "start" }), "not_found");
      await expectError(group.reset({ to: "start", names: [`${name}/missing`] }), "not_found");
      equal((await group.reset({ to: "tail", names: [name] }))[`${name}?segment=0`], 40, "the sealed segment");
      equal(await drain(group, name), [], "from the tail");
      await group.reset({ to: { since } });
      checkNumbered(await drain(group, name), 20, 40);
      checkNumbered(await drain(pico.group(`${name}/new`), name, { from: { since: new Date(since) } }), 20, 40);
      await group.reset({ to: "start" });
      const batches = group.consume([name]);
      await nextBatch(batches);
      await expectError(group.reset({ to: "tail" }), "conflict");
      await expectError(group.delete(), "conflict");
      await batches.return();
      checkNumbered(await drain(group, name), 0, 60);
    },
  },
  {
    name: "group: trimmed records are reported as skipped, before and during the loop",
    async run({ pico, name }) {
      const [stream, group] = [pico.stream(name), pico.group(name)];
      await stream.create();
      await stream.append(numbered(0, 10));
      await group.commit({ [name]: 1 });
      await stream.trim(3);
      const batches = group.consume([name], { recordsMax: 1, live: "off" });
      const first = await nextBatch(batches);
      await stream.trim(10);
      const rest = await all(batches);
      equal([first.skipped, valuesOf([first])], [2, [3]], "the first batch");
      equal(valuesOf(rest).length + (rest.at(-1)?.skipped ?? 0), 6, "read or skipped");
      equal(await positionsOf(group), { [name]: 10 }, "committed");
    },
  },
  {
    name: "group: unread records that are trimmed from sealed segments are reported once, also after the segments are removed",
    async run({ pico, name }) {
      const [topic, group] = [pico.topic(name), pico.group(name)];
      const skippedBy = async (reader: PicoGroup) =>
        (await all(reader.consume([name], { live: "off" }))).reduce((sum, { skipped }) => sum + skipped, 0);
      const removeSealed = async () => {
        for (const { id, state } of (await topic.describe()).segments) {
          if (state === "sealed") await topic.segment(id).trim((await topic.segment(id).head()).tail);
        }
        await eventually(async () => (await topic.describe()).segments.every(({ state }) => state !== "sealed"), WAIT_MS_MAX);
      };
      await topic.create(ELASTIC);
      await topic.append(numbered(0, 5));
      await drain(group, name);
      await topic.append(numbered(5, 15));
      await topic.split(0);
      await removeSealed();
      equal([await skippedBy(group), await skippedBy(group)], [15, 0], "after a split");
      // The group never sees the merged segment.
      await topic.append(numbered(20, 20));
      await topic.merge(1, 2);
      await topic.append(numbered(40, 7));
      await topic.split(3);
      await topic.append(numbered(47, 3));
      await removeSealed();
      equal([await skippedBy(group), await skippedBy(group)], [27, 0], "after two more generations");
      equal(await skippedBy(pico.group(`${name}/new`)), 0, "a new group");
      await topic.merge(4, 5);
      await removeSealed();
      equal(await skippedBy(group), 0, "segments that the group had finished");
    },
  },
  {
    name: "group: single records are committed as they are done, and the rest repeats after a break or an exception",
    async run({ pico, name }) {
      const group = pico.group(name);
      await pico.stream(name).create();
      await pico.stream(name).append(numbered(0, 6));
      const seen: number[] = [];
      for await (const batch of group.consume([name], { live: "off" })) {
        try {
          for await (const { seq } of batch) {
            const isRepeat = seen.includes(seq);
            seen.push(seq);
            if (seq === 1 && !isRepeat) throw new Error("failed");
            if (seq === 3 && !isRepeat) break;
            if (seq === 5) await eventually(async () => (await positionsOf(group))[name] === 5, WAIT_MS_MAX);
          }
        } catch (error) {
          equal(String(error), "Error: failed", "the error");
        }
      }
      equal([seen, await positionsOf(group)], [[0, 1, 1, 2, 3, 3, 4, 5], { [name]: 6 }], "records and position");
    },
  },
  {
    name: "group: a commit in a loop over single records does not cover the records that follow",
    async run({ pico, name }) {
      const group = pico.group(name);
      await pico.stream(name).create();
      await pico.stream(name).append(numbered(0, 4));
      const seen: number[] = [];
      const positions: unknown[] = [];
      for await (const batch of group.consume([name], { live: "off", autoCommit: false })) {
        for await (const { seq } of batch) {
          seen.push(seq);
          await batch.commit();
          positions.push((await positionsOf(group))[name]);
          if (seq === 1) break;
        }
      }
      equal({ seen, positions }, { seen: [0, 1, 2, 3], positions: [1, 2, 3, 4] }, "records and positions");
    },
  },
  {
    name: "group: a loop over single records hands its unit over, and stops, in the middle of a batch",
    async run({ pico, name }) {
      const group = pico.group(name);
      const [busy, idle] = [`${name}/busy`, `${name}/idle`];
      for (const stream of [busy, idle]) await pico.stream(stream).create();
      await pico.stream(busy).append(numbered(0, 500));
      const stopping = new AbortController();
      const values: number[] = [];
      const work = async (names: string[], onRecord: (seq: number) => unknown, options: GroupConsumeOptions) => {
        for await (const batch of group.consume(names, { ...options, autoCommit: false })) {
          for await (const { seq } of batch) {
            values.push(seq);
            await onRecord(seq);
          }
          await batch.commit();
        }
      };
      const abortAtTen = (seq: number) => seq === 10 && stopping.abort();
      await work([busy], abortAtTen, { signal: stopping.signal }).catch((error) => isTrue(error === stopping.signal.reason, "aborted"));
      equal(await positionsOf(group), { [busy]: 11 }, "after the abort");
      const rest: number[] = [];
      let stop: (() => Promise<void>) | undefined;
      const waitForOther = async () => {
        stop ??= startMember(group, busy, rest);
        await eventually(async () => (await group.describe()).members.length === 2, WAIT_MS_MAX);
      };
      await work([busy, idle], waitForOther, { live: "off" });
      await eventually(() => rest.at(-1) === 499, WAIT_MS_MAX);
      await stop?.();
      equal([...values, ...rest], range(0, 500), "records");
    },
  },
  {
    name: "group: a batch can be committed up to a record, and its signal aborts when the member is removed",
    async run({ pico, name }) {
      const group = pico.group(name);
      const [busy, idle] = [`${name}/busy`, `${name}/idle`];
      for (const stream of [busy, idle]) await pico.stream(stream).create();
      await pico.stream(busy).append(numbered(0, 6));
      const batches = group.consume([busy, idle], { rebalanceTimeoutMs: 1000 });
      const held = await nextBatch(batches);
      await expectError(held.commit({ upTo: { seq: 99 } as never }), "bad_request");
      await held.commit({ upTo: held.records[1] as never });
      const values: number[] = [];
      const stop = startMember(group, busy, values);
      await eventually(() => held.signal.aborted && values.length === 4, WAIT_MS_MAX);
      await expectError(Promise.reject(held.signal.reason), "conflict");
      await expectError(held.commit(), "conflict");
      await batches.return();
      await stop();
      equal(values, range(2, 4), "the next holder");
    },
  },
  {
    name: "group: a member that was removed reports it, and reads its batch again",
    async run({ server, pico, name }) {
      await pico.stream(name).create({ body: "0" });
      const errors: string[] = [];
      const batches = pico.group(name).consume([name], { onError: ({ message }) => errors.push(message) });
      const { signal } = await nextBatch(batches);
      for (const { memberId } of (await pico.group(name).describe()).members) {
        await fetch(`${server.picoUrl}/_groups/${encodeURIComponent(name)}/members/${encodeURIComponent(memberId)}`, { method: "DELETE" });
      }
      await eventually(() => signal.aborted, WAIT_MS_MAX);
      equal([(await nextBatch(batches)).records.length, errors.length], [1, 1], "records and errors");
      await batches.return();
    },
  },
  {
    name: "group: an onError that rejects ends the loop with its error",
    async run({ server, pico, name }) {
      await pico.stream(name).create({ body: "0" });
      const failure = new Error("the log is down");
      const batches = pico.group(name).consume([name], { onError: () => Promise.reject(failure) });
      const { signal } = await nextBatch(batches);
      for (const { memberId } of (await pico.group(name).describe()).members) {
        await fetch(`${server.picoUrl}/_groups/${encodeURIComponent(name)}/members/${encodeURIComponent(memberId)}`, { method: "DELETE" });
      }
      await eventually(() => signal.aborted, WAIT_MS_MAX);
      const outcome = await batches.next().catch((error: unknown) => error);
      await batches.return();
      equal(outcome === failure, true, "whether the loop has thrown that error");
    },
  },
  {
    name: "group: a batch's signal aborts when the member is cut off, and the batch is then not committed",
    async run({ server, pico, name }) {
      await pico.stream(name).create({ body: "0" });
      const link = { isCut: false };
      const cutting: Fetch = (url, init) => (link.isCut ? Promise.reject(new Error("cut off")) : fetch(url, init));
      const group = new PicoClient({ url: server.picoUrl, seams: { fetch: cutting } }).group(name);
      // The lease is the shorter of the two timeouts, so it ends while the member is still in the group.
      const batches = group.consume([name], { sessionTimeoutMs: 300_000, rebalanceTimeoutMs: 1000, retry: { pauseMsMax: 20 } });
      const first = await nextBatch(batches);
      link.isCut = true;
      await eventually(() => first.signal.aborted, WAIT_MS_MAX);
      link.isCut = false;
      equal(valuesOf([await nextBatch(batches)]), [0], "the same batch again");
      await batches.return();
    },
  },
  {
    name: "group: by default, a member is not removed however long it holds a batch",
    async run({ server, pico, name }) {
      await pico.stream(name).create({ body: "0" });
      const timeouts: number[] = [];
      const watching: Fetch = (url, init) => {
        if (url.endsWith("/members")) timeouts.push(JSON.parse(new TextDecoder().decode(init.body as Uint8Array)).rebalanceTimeoutMs);
        return fetch(url, init);
      };
      equal(await drain(new PicoClient({ url: server.picoUrl, seams: { fetch: watching } }).group(name), name), [0], "records");
      equal(timeouts, [Number.MAX_SAFE_INTEGER], "the timeout in the join");
    },
  },
  {
    name: "group: a position beyond the tail is shown as such",
    async run({ pico, name }) {
      await pico.stream(name).create({ body: "0" });
      await pico.group(name).commit({ [name]: 4 });
      const [unit] = (await pico.group(name).describe()).units;
      equal([unit?.tail, unit?.lag, unit?.beyondTail], [1, 0, 3], "the unit");
    },
  },
  {
    name: "group: the loop follows a stream that is created again, and one that grows into partitions",
    async run({ pico, name }) {
      const [stream, group] = [pico.stream(name), pico.group(name)];
      await stream.create({ body: "0" });
      const batches = group.consume([name]);
      const values = valuesOf([await nextBatch(batches)]);
      await stream.delete();
      await stream.create({ body: "1" });
      values.push(...valuesOf([await nextBatch(batches)]));
      await pico.topic(name).updateSettings({ partitions: 2 });
      for (const partition of [0, 1]) {
        await pico
          .topic(name)
          .partition(partition)
          .append(String(2 + partition));
        values.push(...valuesOf([await nextBatch(batches)]));
      }
      await batches.return();
      equal([values, await positionsOf(group)], [range(0, 4), { [`${name}?partition=0`]: 2 }], "records and positions");
    },
  },
  {
    name: "group: a member that was cut off delivers nothing more from its units, and joins again",
    async run({ server, pico, name }) {
      const group = pico.group(name);
      await pico.stream(name).create();
      await pico.stream(name).append(numbered(0, 4));
      const link = { isCut: false };
      const cutting: Fetch = (url, init) => {
        if (!link.isCut || !url.includes("/_groups/")) return fetch(url, init);
        return Promise.reject(new Error("cut off"));
      };
      const client = new PicoClient({ url: server.picoUrl, seams: { fetch: cutting } });
      const batches = client.group(name).consume([name], { recordsMax: 1, sessionTimeoutMs: 1000, retry: { pauseMsMax: 20 } });
      const first = await nextBatch(batches);
      link.isCut = true;
      await eventually(async () => (await group.describe()).members.length === 0, WAIT_MS_MAX);
      equal(await drain(group, name), range(0, 4), "the next holder");
      const next = nextBatch(batches);
      await pico.stream(name).append("4");
      link.isCut = false;
      equal(valuesOf([first, await next]), [0, 4], "the member that was cut off");
      await batches.return();
    },
  },
  {
    name: "group: a join whose response is lost leaves no second member",
    async run({ pico, name, proxy }) {
      await pico.stream(name).create({ body: "0" });
      const { url } = await proxy("pico", (_, index) => (index === 0 ? { kind: "lose-answer" } : PASS));
      equal(await drain(new PicoClient({ url }).group(name), name), [0], "records");
      equal((await pico.group(name).describe()).members, [], "members");
    },
  },
  {
    name: "group: a member keeps its id and repeats nothing when the coordinator is killed",
    async run({ name, ownServer }) {
      const server = await ownServer();
      const pico = new PicoClient({ url: server.picoUrl });
      const [topic, group] = [pico.topic(name), pico.group(name)];
      await topic.create({ partitions: 2 });
      await topic.append(numbered(0, 20));
      const values: number[] = [];
      const stop = startMember(group, name, values, { sessionTimeoutMs: 120_000 });
      await eventually(() => values.length >= 20, WAIT_MS_MAX);
      const { members } = await group.describe();
      await server.restart();
      equal((await group.describe()).members, members, "members");
      await topic.append(numbered(20, 20));
      await eventually(() => values.length >= 40, WAIT_MS_MAX);
      await stop();
      checkNumbered([...values, ...(await drain(group, name))], 0, 40);
    },
  },
  {
    name: "group: commit, offsets, the list and delete work without a member, and invalid arguments are rejected",
    async run({ pico, name }) {
      const names = [`${name}/a ü?`, `${name}/b`, `${name}/c`];
      await pico.stream(name).create();
      for (const one of names) await pico.group(one).commit({ [name]: { position: 0, metadata: one } });
      const group = pico.group(`${name}/b`);
      equal(await group.offsets({ names: [name] }), { [name]: { position: 0, metadata: group.name } }, "offsets");
      equal(await all(pico.listGroups({ prefix: `${name}/`, pageSize: 2 })), names, "the list");
      await expectError(group.commit({ [`${name}/missing`]: 1 }), "not_found");
      equal([await group.delete(), await group.delete(), await group.offsets()], [true, false, {}], "deleted");
      await expectError(group.describe(), "not_found");
      await expectError(group.consume([]).next(), "bad_request");
      await expectError(group.consume([name], { readsMax: 0 }).next(), "bad_request");
      await expectError(group.consume([name], { from: { since: Number.NaN } }).next(), "bad_request");
      for (const invalid of ["", "..", "a\n", "x".repeat(256)]) await expectError((async () => pico.group(invalid))(), "bad_request");
    },
  },
];
