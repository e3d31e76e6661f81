/** How an erasure waits for its further requests. Each test plans those itself, in the place of the queues. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { formatOrigins, sourceTagOf } from "../../../src/domain/copy-origins.ts";
import { ORIGINS_HEADER } from "../../../src/domain/origins-header.ts";
import { ByteReader } from "../../../src/lib/bytes.ts";
import { CopyFacts } from "../../../src/metadata/commands/copied-sources.ts";
import { ALL_OFFSETS } from "../../../src/metadata/commands/erasure-commands.ts";
import { objectKey } from "../../../src/metadata/state/entries.ts";
import { runningTargetsOf } from "../../../src/metadata/state/erasure-requests.ts";
import { failure } from "../../support/faulty-store.ts";
import { settled } from "../../support/manual-clock.ts";
import { append, create, entryOf, propose } from "../ownership/node-group.ts";
import { contents, keyed, put, upload } from "../streams/cleaning/compacted-stream.ts";
import { erase, holdersOf, newGroup, reach, statusOf } from "./stored-bytes.ts";

setDefaultTimeout(120_000);
const NO_COPIES = CopyFacts.read(new ByteReader(new Uint8Array(64), 0, 64, "zeros"));

/** It does not compress, so an object that has it is not worth rewriting for its few dead bytes. */
const FILLER = Array.from({ length: 1000 }, (_, at) => Bun.hash(String(at)).toString(36)).join("");

function follow(node, plan) {
  node.eraser.deps.eraseRemains = async (scopeId) => ({ further: plan(node, scopeId), copies: NO_COPIES });
  return node;
}

function idOf(node, name) {
  return entryOf(node, name).streamId;
}

/** Appends a record as a copy of the one at this offset of `source`. */
function putCopy(node, name, text, source, offset) {
  const origins = formatOrigins(keyed(text), { tag: sourceTagOf(source), segmentId: 0, offset, timestampMs: 1 });
  return append(node, name, "", { records: [{ ...keyed(text), headers: [{ name: ORIGINS_HEADER, value: Buffer.from(origins) }] }] });
}

function copiesIn(node, name, source) {
  const streamId = idOf(node, name);
  const own = runningTargetsOf(entryOf(node, source)).filter(({ isFurther }) => !isFurther);
  return own.map(({ requestId, requestedAtMs, ends }) => {
    const sources = [{ tags: [sourceTagOf(source)], ends: ends.map((end) => ({ ...end, coveredBeforeMs: 0 })) }];
    const copiesOf = { requestedAtMs, sources, laterTags: [] };
    return { scopeId: streamId, copies: { requestId, ends: [{ streamId, segmentId: 0, endOffset: 100 }], copiesOf } };
  });
}

const toDead = (node) => copiesIn(node, "/dead", "/s");

async function startWithCopy(group) {
  const node = follow(await group.start(1), toDead);
  await create(node, "/s");
  await create(node, "/dead");
  await put(node, "ann=secret", "/s");
  await upload(node);
  await putCopy(node, "/dead", "ann=secret", "/s", 0);
  await put(node, "bob=b", "/dead");
  await upload(node);
  return node;
}

function liveKeys(node) {
  return [...node.metadata.view.objects()].filter(({ state }) => state === "live").map((entry) => objectKey("c", entry));
}

/** Keeps the further erasure of `startWithCopy` failing, until the result is called. */
function breakCopies(group, node) {
  const broken = liveKeys(node).at(-1);
  group.store.onRead = (key) => {
    if (key === broken) throw failure();
  };
  return () => {
    group.store.onRead = () => {};
  };
}

test("only the copies of the erased records go, and they are gone about as soon as those", async () => {
  using group = newGroup();
  const node = await startWithCopy(group);
  await putCopy(node, "/dead", "ann=later", "/s", 1);
  await putCopy(node, "/dead", "ann=foreign", "/other", 0);
  await putCopy(node, "/dead", "bob=neighbour", "/s", 0);
  await put(node, "ann=own", "/dead");
  const startMs = group.clock.monotonicMs();
  await erase(node, "/s", "ann");
  await reach(group, node, "/s", "unreadable");
  expect(await contents(node, "/dead")).toBe("1:bob=b 2:ann=later 3:ann=foreign 4:bob=neighbour 5:ann=own");
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  expect(group.clock.monotonicMs() - startMs).toBeLessThan(90_000);
  expect(statusOf(node, "/s").recordCount).toBe(1);
});

test("a failing further erasure holds back both milestones, also under a new lease holder, which does not ask again", async () => {
  using group = newGroup();
  const first = await startWithCopy(group);
  const repair = breakCopies(group, first);
  await erase(first, "/s", "ann");
  await group.clock.advance(100_000);
  const note = expect.stringContaining("erasing the copies that its queues have made: ");
  expect(statusOf(first, "/s")).toMatchObject({ milestone: "started", isFailing: true, note });
  first.abandon();

  const next = follow(await group.start(1), () => expect.unreachable());
  expect(statusOf(next, "/s").milestone).toBe("started");
  repair();
  await reach(group, next, "/s", "unreadable");
  await expect(settled(next.streams.delete("/s"))).rejects.toThrow("cannot be deleted until its erasure");
  await reach(group, next, "/s", "gone");
  expect(await holdersOf(group, next, "secret")).toEqual([]);
});

test("two erasures whose copies are in each other's streams both end", async () => {
  using group = newGroup();
  const node = await startWithCopy(group);
  follow(node, (_, scopeId) =>
    scopeId === idOf(node, "/s") ? [...toDead(node), ...copiesIn(node, "/s", "/s")] : copiesIn(node, "/s", "/dead"),
  );
  await putCopy(node, "/s", "bob=secret", "/dead", 1);
  await Promise.all([erase(node, "/s", "ann"), erase(node, "/dead", "bob")]);
  await reach(group, node, "/s", "gone");
  await reach(group, node, "/dead", "gone");
  expect([await contents(node, "/s"), await contents(node, "/dead"), await holdersOf(group, node, "secret")]).toEqual(["", "", []]);
});

test.each(["before", "after"])("a stream of copies that is deleted %s its further request is stored leaves no bytes", async (when) => {
  using group = newGroup();
  const node = await startWithCopy(group);
  await create(node, "/other", [FILLER]);
  await putCopy(node, "/dead", "ann=secret", "/s", 0);
  await upload(node);
  const gate = Promise.withResolvers();
  let isAsked = false;
  node.eraser.deps.eraseRemains = async () => {
    const further = toDead(node);
    isAsked = true;
    await gate.promise;
    return { further, copies: NO_COPIES };
  };
  // The further request cannot get far while the node is short of memory.
  node.eraser.deps.isPostponed = () => isAsked && node.metadata.view.streamByName("/dead") !== null;
  await erase(node, "/s", "ann");
  await group.until("the queues are asked", () => isAsked);
  if (when === "after") gate.resolve();
  await group.clock.advance(3000);
  await settled(node.streams.delete("/dead"));
  gate.resolve();
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("a queue that is deleted before it has been asked leaves no bytes", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await settled(node.queues.create("s", {}));
  await settled(node.queues.sendPrivate("s", keyed("ann=secret")));
  await create(node, "/other", [FILLER]);
  await upload(node);
  node.eraser.deps.isPostponed = () => true;
  await erase(node, "/s", "ann");
  await group.clock.advance(2000);
  await settled(node.queues.delete("s", true));
  node.eraser.deps.isPostponed = () => false;
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test.each(["deadLetters", "finishedJobs"])(
  "a queue's stream for %s that is deleted before the queue is asked leaves no bytes",
  async (setting) => {
    using group = newGroup();
    const node = await group.start(1);
    await create(node, "/dead");
    await settled(node.queues.create("s", { [setting]: "/dead" }));
    // An object with the queue's own records is rewritten in any case.
    await upload(node);
    await putCopy(node, "/dead", "ann=secret", "/s", 0);
    await create(node, "/other", [FILLER]);
    await upload(node);
    const { eraseRemains } = node.eraser.deps;
    node.eraser.deps.eraseRemains = async (scopeId) => (node.metadata.view.streamByName("/dead") === null ? eraseRemains(scopeId) : null);
    await erase(node, "/s", "ann");
    // The search of the source also finds the key in the streams that are deleted by then.
    await group.until("the source is searched", () => statusOf(node, "/s").stage === "readers");
    await settled(node.streams.delete("/dead"));
    await reach(group, node, "/s", "gone");
    expect(await holdersOf(group, node, "secret")).toEqual([]);
  },
);

test("listed records go with or without a key, also if the lists need several commands", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await create(node, "/s");
  await create(node, "/packs", ["a", "secret", "secret", "b"]);
  await put(node, "ann=secret ann=c", "/packs");
  const streamId = idOf(node, "/packs");
  const beyond = Array.from({ length: 45_000 }, (_, at) => ({ streamId, from: 100 + 2 * at, to: 101 + 2 * at }));
  const ranges = [{ streamId, from: 1, to: 3 }, { streamId, from: 2, to: 3 }, ...beyond, { streamId, from: 4, to: 5 }];
  follow(node, () => [{ scopeId: streamId, ranges }]);
  await erase(node, "/s", "eve");
  await reach(group, node, "/s", "unreadable");
  expect(await contents(node, "/packs")).toBe("0:=a 3:=b 5:ann=c");
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
});

test("only the objects with dropped records of the named streams are rewritten, and retained records stay", async () => {
  using group = newGroup();
  const node = await group.start(1);
  await create(node, "/s");
  await create(node, "/unnamed", ["trimmed", FILLER]);
  await upload(node);
  await create(node, "/state", ["secret", "secret", "kept", FILLER]);
  await upload(node);
  await create(node, "/steps", ["secret"]);
  await append(node, "/state", FILLER);
  await upload(node);
  await append(node, "/state", "later");
  await upload(node);
  const [unnamed, , , later] = liveKeys(node);
  const dropped = [
    { streamId: idOf(node, "/state"), endOffset: 3 },
    { streamId: idOf(node, "/steps"), endOffset: ALL_OFFSETS },
  ];
  await propose(node, { type: "trim_stream", streamId: idOf(node, "/unnamed"), startOffset: 1 });
  await propose(node, { type: "trim_stream", streamId: idOf(node, "/state"), startOffset: 2 });
  await settled(node.streams.delete("/steps"));
  follow(node, () => [{ scopeId: idOf(node, "/state"), dropped }]);
  await erase(node, "/s", "eve");
  await reach(group, node, "/s", "gone");
  expect(await holdersOf(group, node, "secret")).toEqual([]);
  expect(await holdersOf(group, node, "kept")).toHaveLength(1);
  expect(liveKeys(node)).toEqual(expect.arrayContaining([unnamed, later]));
});
