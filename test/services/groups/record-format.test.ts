import { expect, test } from "bun:test";
import { decodeStateRecord, encodeStateRecord } from "../../../src/services/coordination/state-log.ts";
import { emptyClassicGroup } from "../../../src/services/groups/classic/membership.ts";
import { GROUP_RECORD_VERSION, type GroupRecord } from "../../../src/services/groups/core/record-format.ts";

test.each<[string, GroupRecord]>([
  ['{"version":1,"offsets":[[7,5,null]]}', { offsets: [[7, 5, null]] }],
  ['{"version":2,"offsets":[],"deletedOffsets":[7]}', { offsets: [], deletedOffsets: [7] }],
  ['{"version":2,"classicLeft":["a"]}', { classicLeft: ["a"] }],
  ['{"version":3,"offsets":[[7,5,null]],"topicTotals":[[6,20]]}', { offsets: [[7, 5, null]], topicTotals: [[6, 20]] }],
  [
    '{"version":4,"pending":[{"id":"t","producerId":"8","number":9,"offsets":[[7,5,null]]}]}',
    { pending: [{ id: "t", producerId: "8", number: 9, offsets: [[7, 5, null]] }] },
  ],
  ['{"version":4,"offsets":[],"endedProducerId":"8"}', { offsets: [], endedProducerId: "8" }],
  ['{"version":5,"offsets":[[7,-2,null]]}', { offsets: [[7, -2, null]] }],
  [
    '{"version":5,"membership":{"isKafka":true,"generation":3,"members":[]}}',
    { membership: { isKafka: true, generation: 3, members: [] } },
  ],
  [
    '{"version":5,"memberChanges":{"generation":3,"members":[],"left":["a"]}}',
    { memberChanges: { generation: 3, members: [], left: ["a"] } },
  ],
  [
    '{"version":6,"memberChanges":{"generation":3,"members":[],"matches":{"k":["/a"]},"left":[]}}',
    { memberChanges: { generation: 3, members: [], matches: { k: ["/a"] }, left: [] } },
  ],
  ['{"version":6,"classicLeft":["a"],"isMixed":true}', { classicLeft: ["a"], isMixed: true }],
  [
    '{"version":6,"classic":{"state":"Empty","generation":0,"protocolType":"","protocolName":null,"leaderId":null,"members":[],"isWaiting":true},"isMixed":true}',
    { classic: { ...emptyClassicGroup(0), isWaiting: true }, isMixed: true },
  ],
  [
    '{"version":7,"formerNames":[["/a",5],["/b",null]]}',
    {
      formerNames: [
        ["/a", 5],
        ["/b", null],
      ],
    },
  ],
  [
    '{"version":8,"memberChanges":{"isHttp":true,"generation":3,"members":[],"left":["a"]}}',
    { memberChanges: { isHttp: true, generation: 3, members: [], left: ["a"] } },
  ],
  [
    '{"version":8,"originalStreams":["/a","/b"],"earlierSubscriptions":[["/a"]]}',
    { originalStreams: ["/a", "/b"], earlierSubscriptions: [["/a"]] },
  ],
])("%s is a permanent form", (text, record) => {
  const written = text.replace(/"version":\d/, '"version":8');
  expect(Buffer.from(encodeStateRecord(GROUP_RECORD_VERSION, record)).toString()).toBe(written);
  expect(decodeStateRecord(GROUP_RECORD_VERSION, Buffer.from(text), "test")).toEqual(record);
});

test.each([
  ['{"version":9}', "incompatible"],
  ['{"vers', "corrupt"],
])("%s is %s", (text, code) => {
  expect(() => decodeStateRecord(GROUP_RECORD_VERSION, Buffer.from(text), "test")).toThrow(expect.objectContaining({ code }));
});
