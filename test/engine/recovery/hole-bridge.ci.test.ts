/** Starts with `--accept-missing` on a WAL that lacks acknowledged segments. */
import { expect, test } from "bun:test";
import { MERGE_DEPTH_MAX } from "../../../src/engine/merging/settings.ts";
import { listAll } from "../../../src/io/storage/object-store.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { LogFields } from "../../../src/lib/telemetry/log.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { append, create, entryOf, NodeGroup } from "../../services/ownership/node-group.ts";
import { codeOf } from "../../support/code-of.ts";
import { NO_ADDRESSES } from "../../support/core-settings.ts";
import { settled } from "../../support/manual-clock.ts";
import { noted } from "../../support/noted-log.ts";
import { record } from "../../support/test-node.ts";
import { TransactionWriter } from "../../support/transaction-writer.ts";

const NEVER = new AbortController().signal;

class Stage extends NodeGroup {
  readonly #noted = noted();
  override log = this.#noted.log;

  /** Runs `step`, and deletes the WAL segments that it has written. */
  async lose(step: () => Promise<unknown>): Promise<void> {
    const before = await this.walKeys();
    await settled(step());
    await this.store.delete((await this.walKeys()).filter((key) => !before.includes(key)));
  }

  async walKeys(): Promise<string[]> {
    return Array.fromAsync(listAll(this.store, "c/wal/"), ({ key }) => key);
  }

  restart(acceptsMissing = true): Promise<NodeCore> {
    this.nodes.at(-1)?.abandon();
    return this.start(1, { acceptsMissing });
  }

  logged(text: string): LogFields[] {
    return this.#noted.lines.filter((line) => line.text.includes(text)).map(({ fields }) => fields);
  }
}

/** Returns `offset:body` for each record. */
async function read(node: NodeCore, name: string, isUncommitted = false): Promise<string[]> {
  const page = await settled(Promise.resolve(node.streams.read({ name, from: "start", recordsMax: 0, bytesMax: 100_000, isUncommitted })));
  expect(page.isUpToDate).toBe(true);
  const records = page.slices.flatMap(({ batch, from, to }) => [...batch.records(from)].filter(({ offset }) => offset < to));
  return records.map(({ offset, body }) => `${offset}:${Buffer.from(body ?? []).toString()}`);
}

test.each([false, true])("whichever appends are lost, the others keep their offsets (after an upload: %p)", async (isUploaded) => {
  for (let lostBits = 1; lostBits < 16; lostBits++) {
    using stage = new Stage();
    const first = await stage.start(1);
    await create(first, "/s", ["0"]);
    await create(first, "/whole", ["a"]);
    if (isUploaded) await settled(first.engine.uploadNow());
    const lost = [1, 2, 3, 4].filter((offset) => (lostBits & (1 << (offset - 1))) !== 0);
    for (const offset of [1, 2, 3, 4, 5]) {
      const write = (): Promise<unknown> => append(first, "/s", `${offset}`);
      await (lost.includes(offset) ? stage.lose(write) : write());
    }
    await append(first, "/whole", "b");
    expect(await codeOf(() => stage.restart(false))).toBe("corrupt");
    await append(await stage.restart(), "/s", "6");

    const node = await stage.restart(false);
    const kept = [0, 1, 2, 3, 4, 5, 6].filter((offset) => !lost.includes(offset)).map((offset) => `${offset}:${offset}`);
    expect([await read(node, "/s"), await read(node, "/s", true), await read(node, "/whole")]).toEqual([kept, kept, ["0:a", "1:b"]]);
    const reported = stage
      .logged("a stream has lost")
      .flatMap(({ stream, firstLostOffset, lostRecords }) =>
        Array.from({ length: Number(lostRecords) }, (_, at) => [stream, Number(firstLostOffset) + at]),
      );
    expect(reported).toEqual(lost.map((offset) => ["/s", offset]));
  }
});

test("a gap at the start of a stream survives a merge", async () => {
  using stage = new Stage();
  const first = await stage.start(1);
  await stage.lose(() => create(first, "/s", ["a", "b"]));
  await append(first, "/s", "c");
  const node = await stage.restart();
  const [recovered] = node.metadata.view.liveObjectsAtTailOf(entryOf(node, "/s").streamId);
  for (let uploads = 0; uploads < MERGE_DEPTH_MAX; uploads++) {
    await append(node, "/s", "d");
    await settled(node.engine.uploadNow());
  }
  await stage.until("the object is merged", () => node.metadata.view.object(recovered?.objectId ?? 0)?.state !== "live");
  expect((await read(await stage.restart(false), "/s", true)).slice(0, 2)).toEqual(["2:c", "3:d"]);
});

test("a gap survives the tail state that follows an unfinished upload", async () => {
  using stage = new Stage();
  const first = await stage.start(1);
  await create(first, "/s", ["a"]);
  await stage.lose(() => append(first, "/s", "b"));
  await append(first, "/s", "c");
  const createObject = stage.store.create.bind(stage.store);
  stage.store.create = (key, bytes) => (key.includes("/data/") ? new Promise(() => {}) : createObject(key, bytes));
  first.engine.requestUpload();
  await stage.clock.advance(100);
  await append(first, "/s", "d");
  stage.store.create = createObject;
  const node = await stage.restart();
  expect(await read(node, "/s")).toEqual(["0:a", "2:c", "3:d"]);
  expect(await node.streams.head("/s")).toMatchObject({ mayHaveGaps: true });
});

test.each([1, 2, 3])("a recovery that crashes before its commit number %d can be repeated", async (crashAt) => {
  using stage = new Stage();
  const first = await stage.start(1);
  await create(first, "/s", ["a"]);
  for (const body of ["c", "e"]) {
    await stage.lose(() => append(first, "/s", "lost"));
    await append(first, "/s", body);
  }
  first.abandon();
  const crashing = await stage.open(1, { acceptsMissing: true, recoveryBatchBytes: 1 });
  const propose = crashing.metadata.propose.bind(crashing.metadata);
  let commits = 0;
  crashing.metadata.propose = (command, ...rest) => {
    if (command.type === "commit" && ++commits >= crashAt) throw new PicoError("internal", "the process dies here");
    return propose(command, ...rest);
  };
  expect(await settled(codeOf(() => crashing.start(NO_ADDRESSES)))).toBe("internal");
  expect(await read(await stage.restart(), "/s", true)).toEqual(["0:a", "2:c", "4:e"]);
});

test("lost segments at the end are logged if a heartbeat has reported them", async () => {
  using stage = new Stage();
  const first = await stage.start(1);
  await create(first, "/s", ["a"]);
  await stage.lose(() => append(first, "/s", "b"));
  await stage.clock.advance(2000);
  expect(await read(await stage.restart(), "/s")).toEqual(["0:a"]);
  expect(stage.logged("WAL segments are lost")).toMatchObject([{ firstNumber: 2, lastNumber: 2 }]);
});

test.each([
  ["first batch", 0, ["3:d"]],
  ["second batch", 1, ["0:a", "3:d"]],
  ["commit marker", 2, ["3:d"]],
  ["successor's abort marker", 4, ["0:a", "1:b", "3:d"]],
])("the loss of a transaction's %s shows no aborted record", async (_, lostStep, expected) => {
  using stage = new Stage();
  const first = await stage.start(1);
  await create(first, "/s");
  const writer = new TransactionWriter(first.streams, "/s");
  const steps: (() => Promise<unknown>)[] = [
    () => writer.send("a"),
    () => writer.send("b"),
    () => writer.commit(),
    () => writer.send("aborted"),
    () => writer.abort(),
    () => writer.send("d"),
    () => writer.commit(),
  ];
  for (const [index, step] of steps.entries()) await (index === lostStep ? stage.lose(step) : settled(step()));
  expect(await read(await stage.restart(), "/s")).toEqual(expected);
  expect(stage.logged("a stream has lost")).toHaveLength(1);
});

test("a queue and a group keep working, whichever segment is lost", async () => {
  for (let lostAt = 0; ; lostAt++) {
    using stage = new Stage();
    const first = await stage.start(1);
    await create(first, "/s", ["a", "b", "c"]);
    await settled(first.queues.create("jobs", {}));
    for (const position of [1, 2, 3]) {
      await settled(first.queues.send("jobs", [record("job")]));
      const { messages } = await settled(first.queues.receive("jobs", { max: 1, waitMs: 0, leaseMs: null }, NEVER));
      await settled(first.queues.settle("jobs", { ack: messages.map(({ receipt }) => receipt) }));
      await settled(first.groups.commit("readers", [{ unit: "/s", streamId: null, position, metadata: null }], null));
    }
    const lostKey = (await stage.walKeys())[lostAt];
    if (lostKey === undefined) return expect(lostAt).toBeGreaterThan(9);
    await append(first, "/s", "d");
    await settled(first.queues.send("jobs", [record("last")]));
    await stage.store.delete([lostKey]);

    const { queues, groups } = await stage.restart();
    const { messages } = await settled(queues.receive("jobs", { max: 10, waitMs: 0, leaseMs: null }, NEVER));
    expect(messages.map(({ record }) => record.offset)).toContain(3);
    expect((await settled(groups.offsets("readers", ["/s"]))).get("/s")?.position).toBeOneOf([2, 3]);
  }
});
