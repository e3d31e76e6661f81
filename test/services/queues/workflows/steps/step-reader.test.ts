import { expect, spyOn, test } from "bun:test";
import type { JobStreamSource } from "../../../../../src/services/queues/core/job-stream-types.ts";
import { formatListedStep, formatStep } from "../../../../../src/services/queues/workflows/steps/step-format.ts";
import { StepReader } from "../../../../../src/services/queues/workflows/steps/step-reader.ts";

const CURRENT = '{"type":"step","name":"charge","value":{"id":12345678901234567890},"seen":0,"atMs":7}';

function readerOf(texts: readonly string[]): StepReader {
  const records = texts.map((text, offset) => ({ offset, text, timestampMs: 9 }));
  const source = {
    exists: () => true,
    open: async () => ({ tail: records.length }),
    read: async (_name: string, from: number, to: number) => ({ records: records.slice(from, to), next: to }),
  };
  return new StepReader(source as unknown as JobStreamSource);
}

test("a worker gets steps that the summary has without their being parsed again", async () => {
  const reader = readerOf([CURRENT]);
  await reader.readPage("job", 0, formatStep);
  using parse = spyOn(JSON, "parse");
  expect((await reader.readPage("job", 0, formatStep)).steps).toEqual([CURRENT]);
  expect(parse).not.toHaveBeenCalled();
});

test.each([formatStep, formatListedStep])("a second read returns the same, also for old steps and replaced signals: %p", async (format) => {
  const reader = readerOf([
    CURRENT,
    '{"type":"step","name":"old","value":{"id":1,"atMs":5}}',
    '{"type":"signal","name":"approval","value":1,"atMs":7}',
    '{"type":"signal","name":"approval","value":2,"replaces":2,"atMs":8}',
  ]);
  const first = await reader.readPage("job", 0, format);
  expect(first.steps[1]).toEndWith('},"atMs":9}');
  expect(first.steps[2]).not.toContain('"name":"approval"');
  expect(await reader.readPage("job", 0, format)).toEqual(first);
});
