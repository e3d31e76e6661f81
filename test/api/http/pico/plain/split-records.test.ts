import { expect, test } from "bun:test";
import {
  buildSplitRecords,
  packSplitRecords,
  type RecordOptions,
  splitRecordsMax,
} from "../../../../../src/api/http/pico/plain/split-records.ts";
import { REQUEST_BYTES_DEFAULT } from "../../../../../src/domain/limits.ts";
import { runInline } from "../../../../../src/lib/async/work-queue.ts";
import { MIB } from "../../../../../src/lib/units.ts";

const OPTIONS: RecordOptions = {
  framing: "lines",
  bytesMax: MIB,
  refusesArrayLines: false,
  takesOnlyObjects: false,
  endsLines: false,
  checkTime: () => {},
  shared: { key: null, headers: [] },
  fields: null,
  subjectBytes: 0,
};
const BY_ID = { fields: { keyField: "id", eventTimeField: null } };

function build(body: string, options: Partial<RecordOptions> = {}) {
  return runInline(buildSplitRecords(Buffer.from(body), { ...OPTIONS, ...options }));
}

test("the default limit allows Vector's batches of 10 MB, with events of 40 bytes", () => {
  expect(splitRecordsMax(REQUEST_BYTES_DEFAULT) * 40).toBeGreaterThan(10_000_000);
});

test("one line more than the limit is refused, and blank lines do not count", () => {
  const body = "1\n\n".repeat(splitRecordsMax(MIB));
  expect(runInline(packSplitRecords(Buffer.from(body), OPTIONS)).length).toBe(10_000);
  expect(() => runInline(packSplitRecords(Buffer.from(`${body}1`), OPTIONS))).toThrow("body has more than 10000 lines");
});

test.each([
  ["a key from a field", { ...BY_ID, bytesMax: 2500 }],
  ["a key from the header", { shared: { key: new Uint8Array(2000), headers: [] }, bytesMax: 4000 }],
  ["a subject", { subjectBytes: 2000, bytesMax: 4000 }],
])("%s counts towards the size limit", (_, options) => {
  const body = `{"id":"${"x".repeat(1000)}"}\n`.repeat(2);
  expect(build(body, { bytesMax: options.bytesMax })).toHaveLength(2);
  expect(() => build(body, options)).toThrow(`the records have more than ${options.bytesMax} bytes`);
});

test("fields are not read from a line that would block the node", () => {
  expect(() => build(`{"id":1}\n{"id":2,"text":"${"x".repeat(4 * MIB)}"}`, BY_ID)).toThrow(/^line 2 has \d+ bytes/);
});

test("a line that is nested too deeply for its fields to be read is refused", () => {
  expect(() => build(`{"id":1,"a":${"[".repeat(5000)}${"]".repeat(5000)}}`, BY_ID)).toThrow("line 1 is nested more than 1000 levels deep");
});

test.each([
  '{"id":1,"a":NaN}',
  '{"id":1,"a":-Infinity}',
  '\ufeff\ufeff{"id":1}',
  '{"id":1,}',
  '{"id":01}',
  '{"id":1,"a":"\\x"}',
  '{"id":1,"a":"\t"}',
  '{"id":1}{"id":2}',
])("%p is refused with a key field as it is without", (line) => {
  for (const options of [{}, BY_ID]) expect(() => build(`{"id":0}\n${line}`, options)).toThrow("line 2 is not JSON");
});
