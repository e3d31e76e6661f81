import { expect, test } from "bun:test";
import { HEARTBEAT_LOAD_BYTES_MAX } from "../../../src/io/sql/sqlite/limits.ts";
import { decodeLoad, encodeLoad, REPORTED_CONTACTS_MAX } from "../../../src/metadata/membership/heartbeat-payload.ts";
import { withoutHidden } from "../../../src/metadata/membership/heartbeat-traffic.ts";

const LOAD = { isServing: true, takesStreams: true, openStreams: 3, backlogBytes: 7, durableNumber: 9 };
const DECODED = {
  ...LOAD,
  isStoreFailing: null,
  storeWriteCount: null,
  kafka: null,
  zone: null,
  contacts: null,
  memory: null,
  presence: null,
};
const EARLIER_MEMBERS = '"isServing":true,"takesStreams":true,"openStreams":3,"backlogBytes":7,"durableNumber":9';

test("the report is one more member of the payload, beside those that earlier versions read", () => {
  const traffic = { recordsPerSec: 12.5, bytesPerSec: 800, streams: [{ streamId: 4, recordsPerSec: 10, bytesPerSec: 640 }] };
  const text = `{${EARLIER_MEMBERS},"traffic":{"total":[12.5,800],"streams":[[4,10,640]]}}`;
  expect(encodeLoad({ ...LOAD, traffic }, null)).toBe(text);
  expect(decodeLoad(text)).toEqual({ ...DECODED, traffic, state: null });
});

test("the share of hidden streams reaches the peers, which can leave it out", () => {
  const traffic = { recordsPerSec: 0.3, bytesPerSec: 800, hidden: { recordsPerSec: 0.1, bytesPerSec: 500 }, streams: [] };
  expect(decodeLoad(encodeLoad({ ...LOAD, traffic }, null))).toMatchObject({ traffic });
  expect(withoutHidden(traffic)).toEqual({ recordsPerSec: 0.2, bytesPerSec: 300 });
});

test("a payload without a report means unknown traffic", () => {
  expect(decodeLoad(`{${EARLIER_MEMBERS}}`)).toEqual({ ...DECODED, traffic: null, state: null });
});

test.each([
  "7",
  "null",
  '{"total":[1,1]}',
  '{"total":[-1,1],"streams":[]}',
  '{"total":[1e999,1],"streams":[]}',
  '{"total":[1,1],"streams":[[1,"1",1]]}',
  '{"total":[1,1],"streams":[[0.5,1,1]]}',
  '{"total":[1,1],"streams":[null]}',
])("the malformed report %s means unknown traffic, and the rest is still read", (report) => {
  expect(decodeLoad(`{${EARLIER_MEMBERS},"traffic":${report}}`)).toEqual({ ...DECODED, traffic: null, state: null });
});

test("members and columns that a later version adds are ignored", () => {
  const { traffic } = decodeLoad('{"traffic":{"total":[1,2,3],"streams":[[4,1,2,3]],"more":1}}');
  expect(traffic).toEqual({ recordsPerSec: 1, bytesPerSec: 2, streams: [{ streamId: 4, recordsPerSec: 1, bytesPerSec: 2 }] });
});

test("the largest payload fits in a heartbeat, and keeps the busiest streams", () => {
  const most = Number.MAX_SAFE_INTEGER;
  const rates = { recordsPerSec: 123_456_789_012.3, bytesPerSec: most };
  const streams = Array.from({ length: 1000 }, (_, at) => ({ streamId: most - at, ...rates }));
  const load = { isServing: false, takesStreams: false, openStreams: most, backlogBytes: most, durableNumber: most };
  const kafka = { host: "h".repeat(253), port: 65_535 };
  const probes = { isStoreFailing: false, storeWriteCount: most };
  const peers = Array.from({ length: REPORTED_CONTACTS_MAX }, () => `-2147483648@${most}`);
  const contacts = { isReachable: false, reached: peers, failed: peers };
  const text = encodeLoad(
    { ...load, ...probes, kafka, traffic: { ...rates, streams, saturation: 0.99 } },
    { index: most, hash: "f".repeat(128) },
  );
  expect(text.length).toBeLessThanOrEqual(HEARTBEAT_LOAD_BYTES_MAX);
  expect(decodeLoad(text).traffic?.streams.slice(0, 64)).toEqual(streams.slice(0, 64));
  const withContacts = encodeLoad(
    { ...load, ...probes, kafka, contacts, traffic: { ...rates, streams, saturation: 0.99 } },
    { index: most, hash: "f".repeat(128) },
  );
  expect(withContacts.length).toBeLessThanOrEqual(HEARTBEAT_LOAD_BYTES_MAX);
});

test("the saturation travels in the report, and a malformed one is unknown without affecting the rates", () => {
  const traffic = { recordsPerSec: 1, bytesPerSec: 2, streams: [] };
  const decoded = (saturation: number) => decodeLoad(encodeLoad({ ...LOAD, traffic: { ...traffic, saturation } }, null)).traffic;
  expect([0, 0.85].map((saturation) => decoded(saturation)?.saturation)).toEqual([0, 0.85]);
  expect([-1, 1.5, Number.NaN].map(decoded)).toStrictEqual([traffic, traffic, traffic]);
});
