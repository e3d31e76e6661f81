/** The stored forms of inline records and of packs. If one of these texts has to change, its format needs a new version. */
import { expect, test } from "bun:test";
import { encodeStateRecord } from "../../../../../../src/services/coordination/state-log.ts";
import {
  decodePack,
  encodePack,
  nextPackFor,
  packStreamName,
} from "../../../../../../src/services/queues/results/storage/packs/pack-format.ts";
import {
  decodeParkedPack,
  encodeParkedPack,
  parkedStreamName,
} from "../../../../../../src/services/queues/results/storage/packs/parked-format.ts";
import { QUEUE_RECORD, QUEUE_RECORD_VERSION } from "../../../../../../src/services/queues/state/format/record-format.ts";
import { QueueState } from "../../../../../../src/services/queues/state/state.ts";
import { lookupsOfSegment } from "../../../stream-lookups.ts";

const textOf = (record) => Buffer.from(encodeStateRecord(QUEUE_RECORD_VERSION, QUEUE_RECORD.encode(record))).toString();

const RECORDS = {
  kind: "records",
  name: "/a/output/c-0-1-5",
  from: 1,
  texts: ['{"type":"result","value":9007199254740993}'],
  timesMs: [19],
  beganAtMs: 7,
  ttlSeconds: 300,
  streamSeq: "2-3",
  isClosed: true,
  wantsStream: false,
};

function load(records) {
  const state = new QueueState(lookupsOfSegment());
  for (const record of records) state.apply(QUEUE_RECORD.decode(JSON.parse(textOf(record))));
  return state;
}

test("the members for inline records and packs are pinned", () => {
  const record = {
    inline: [
      RECORDS,
      { kind: "packed", name: "/a/output/c-0-2-5", packOffset: 17 },
      { kind: "spilled", name: "/a/output/c-0-3-5", createdBy: { nodeId: 1, nodeEpoch: 900, batch: 4 } },
      { kind: "dropped", name: "steps c-0-4-5" },
    ],
    packs: [
      { ttlSeconds: 300, segmentId: 2, block: 3, offset: 17 },
      { ttlSeconds: 300, segmentId: 2, block: 4, offset: null },
    ],
    isRepairOfJobStreams: true,
  };
  const golden =
    '{"version":10,"inline":[[0,"/a/output/c-0-1-5",1,["{\\"type\\":\\"result\\",\\"value\\":9007199254740993}"],[12],7,300,"2-3",1,0],' +
    '[1,"/a/output/c-0-2-5",17],[2,"/a/output/c-0-3-5",1,900,4],[3,"steps c-0-4-5"]],' +
    '"packs":[[300,2,3,17],[300,2,4,null]],"isRepairOfJobStreams":true}';
  expect(textOf(record)).toBe(golden);
  expect(QUEUE_RECORD.decode(JSON.parse(golden))).toEqual({ version: 10, ...record });
});

test("a snapshot replaces a stream whose first rows have been trimmed", () => {
  const late = { ...RECORDS, from: 2, texts: ["3"], isClosed: false };
  const state = load([
    { inline: [late] },
    { inline: [{ ...late, from: 0, texts: ["1", "2", "3"], timesMs: [7, 8, 19] }] },
    { inline: [{ ...late, from: 3 }] },
  ]);
  expect(state.inlineStreams.find(RECORDS.name).texts).toEqual(["1", "2", "3", "3"]);
  const reloaded = load([...state.inlineStreams.snapshot()]);
  expect(reloaded.inlineStreams.find(RECORDS.name)).toEqual(state.inlineStreams.find(RECORDS.name));
  expect(reloaded.inlineStreams.sizeBytes).toBe(state.inlineStreams.sizeBytes);
});

test("a pack is pinned", () => {
  const outputs = [
    {
      origin: { segmentId: 2, offset: 256, timestampMs: 5 },
      texts: ['{"type":"started","attempt":1}', '{"type":"result","value":"é"}'],
      timesMs: [5, 955],
    },
    { origin: { segmentId: 2, offset: 300, timestampMs: 6 }, texts: [], timesMs: [] },
    { origin: { segmentId: 2, offset: 257, timestampMs: 5 }, texts: ['{"type":"result","value":7}'], timesMs: [4] },
  ];
  const golden =
    '{"version":1,"segmentId":2,"block":2,"previous":17,"jobs":[[256,5,[0,950]],[300,6,[]],[257,5,[-1]]]}\n' +
    '{"type":"started","attempt":1}\n{"type":"result","value":"é"}\n{"type":"result","value":7}\n';
  expect(Buffer.from(encodePack({ segmentId: 2, block: 2, previous: 17 }, outputs).body).toString()).toBe(golden);
  const pack = decodePack({ offset: 18, timestampMs: 9, body: Buffer.from(golden) }, "results c-300");
  expect(pack).toMatchObject({ segmentId: 2, block: 2, previous: 17, packedAtMs: 9 });
  expect(pack.jobs.map((job) => pack.outputOf(job))).toEqual(outputs);
  expect(packStreamName(36 ** 2, 300)).toBe("results 100-300");
});

test("a pack of a later version is refused", () => {
  const record = { offset: 18, timestampMs: 9, body: Buffer.from('{"version":3}\n') };
  expect(() => decodePack(record, "results c-300")).toThrow("record 18 of results c-300 has version 3");
});

test("the members for parked records are pinned", () => {
  const { parkedIndex } = load([]);
  const park = (kind, offset, timestampMs, packOffset) =>
    parkedIndex.set({ kind, origin: { segmentId: 2, offset, timestampMs } }, packOffset);
  park("output", 703, 990, 16);
  park("output", 640, 1000, 17);
  park("output", 704, 1035, 18);
  park("steps", 640, 1000, 17);
  park("steps", 5, 7, 3);
  park("steps", 5, 7, null);
  parkedIndex.setProgress({ end: 19, checkedAtMs: 2000, checkedLetters: 41 });
  const record = { inline: [{ kind: "parked", name: "steps c-2-640-1000" }] };
  parkedIndex.takeChanges(record);
  const golden =
    '{"version":10,"inline":[[4,"steps c-2-640-1000"]],"parked":[["output",2,10,"640,1000,17,63,-10,-1"],["output",2,11,"704,1035,18"],' +
    '["steps",2,10,"640,1000,17"],["steps",2,0,""]],"parkingProgress":[19,2000,41]}';
  expect(textOf(record)).toBe(golden);
  expect(QUEUE_RECORD.decode(JSON.parse(golden))).toEqual({ version: 10, ...record });
  expect(load([record]).parkedIndex.of("output").packOf({ segmentId: 2, offset: 703, timestampMs: 990 })).toBe(16);
});

test("a pack with a directory is pinned", () => {
  const header = { segmentId: 2, block: 2, previous: 17, directory: [null, 17, 17, 0, null, 9, null, null] };
  const output = { origin: { segmentId: 2, offset: 256, timestampMs: 5 }, texts: ["7"], timesMs: [6] };
  const golden = '{"version":2,"segmentId":2,"block":2,"previous":17,"directory":[0,18,0,-17,-1,10],"jobs":[[256,5,[1]]]}\n7\n';
  expect(Buffer.from(encodePack(header, [output]).body).toString()).toBe(golden);
  const pack = decodePack({ offset: 18, timestampMs: 9, body: Buffer.from(golden) }, "results c-300");
  expect(header.directory.map((_, at) => nextPackFor(pack, 256 + at))).toEqual(header.directory);
  expect(pack.outputOf(pack.jobs[0])).toEqual(output);
});

test("a pack of parked records is pinned", () => {
  const copies = [
    { name: "/a/output/c-0-1-5", texts: ['"é"', "9007199254740993"], timesMs: [7, 19], ttlSeconds: 300, streamSeq: "2-3", isClosed: true },
    { name: "steps c-0-1-5", texts: ["{}"], timesMs: [8], ttlSeconds: null, streamSeq: null, isClosed: false },
  ];
  const golden =
    '{"version":1,"streams":[["/a/output/c-0-1-5",["\\"é\\"","9007199254740993"],[7,19],300,"2-3",1],' +
    '["steps c-0-1-5",["{}"],[8],null,null,0]]}';
  expect(Buffer.from(encodeParkedPack(copies).body).toString()).toBe(golden);
  expect([...decodeParkedPack({ offset: 3, body: Buffer.from(golden) }, "parked c-0")]).toEqual(copies.map((copy) => [copy.name, copy]));
  expect(parkedStreamName(36 ** 2)).toBe("parked 100-0");
});

test("a pack of parked records of a later version is refused", () => {
  const record = { offset: 3, body: Buffer.from('{"version":2}') };
  expect(() => decodeParkedPack(record, "parked c-0")).toThrow("record 3 of parked c-0 has version 2");
});

test("the key of a job that is a copy is pinned with its origins", () => {
  const jobKey = { key: "ann", origins: "? a-0-1-2" };
  const record = { inline: [{ ...RECORDS, texts: [], timesMs: [], jobKey }], ownStreamKeys: [{ name: "steps c-0-4-5", jobKey }] };
  const stored = '{"key":"ann","origins":"? a-0-1-2"}';
  const golden = `{"version":10,"inline":[[0,"/a/output/c-0-1-5",1,[],[],7,300,"2-3",1,0,${stored}]],"ownStreamKeys":[["steps c-0-4-5",${stored}]]}`;
  expect(textOf(record)).toBe(golden);
  expect(QUEUE_RECORD.decode(JSON.parse(golden))).toMatchObject({ inline: [{ jobKey }], ownStreamKeys: [{ jobKey }] });
});

test("a job's key is pinned in each place, and differs from having none and from being unknown", () => {
  const keys = ["ann\xff", null, undefined];
  const record = { inline: keys.map((jobKey) => ({ ...RECORDS, texts: [], timesMs: [], jobKey })) };
  const row = '[0,"/a/output/c-0-1-5",1,[],[],7,300,"2-3",1,0';
  const ownStreamKeys = [{ name: "steps c-0-4-5", jobKey: "ann" }];
  const golden = `{"version":10,"inline":[${row},"annÿ"],${row},0],${row}]],"ownStreamKeys":[["steps c-0-4-5","ann"]]}`;
  expect(textOf({ ...record, ownStreamKeys })).toBe(golden);
  expect(QUEUE_RECORD.decode(JSON.parse(golden)).inline.map(({ jobKey }) => jobKey)).toEqual(keys);
  expect(load([...load([{ ownStreamKeys }]).ownStreamKeys.snapshot()]).ownStreamKeys.find("steps c-0-4-5")).toBe("ann");

  const outputs = keys.map((jobKey, offset) => ({ origin: { segmentId: 0, offset, timestampMs: 5 }, texts: ["7"], timesMs: [6], jobKey }));
  const { body } = encodePack({ segmentId: 0, block: 0, previous: null, firstPackedAtMs: 8 }, outputs);
  const jobs = '[[0,5,[1],"annÿ"],[1,5,[1],0],[2,5,[1]]]';
  expect(Buffer.from(body).toString()).toBe(
    `{"version":1,"segmentId":0,"block":0,"previous":null,"firstPackedAtMs":8,"jobs":${jobs}}\n7\n7\n7\n`,
  );
  const pack = decodePack({ offset: 18, timestampMs: 9, body }, "results c-300");
  expect([pack.packedAtMs, ...pack.jobs.map(({ jobKey }) => jobKey)]).toEqual([8, ...keys]);

  const copies = keys.map((jobKey, at) => ({ name: `s${at}`, texts: [], timesMs: [], ttlSeconds: null, streamSeq: null, jobKey }));
  const parked = encodeParkedPack(copies).body;
  const streams = '[["s0",[],[],null,null,0,"annÿ"],["s1",[],[],null,null,0,0],["s2",[],[],null,null,0]]';
  expect(Buffer.from(parked).toString()).toBe(`{"version":1,"streams":${streams}}`);
  expect(Array.from(decodeParkedPack({ offset: 3, body: parked }, "parked c-0").values(), ({ jobKey }) => jobKey)).toEqual(keys);
});
