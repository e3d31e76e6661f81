import { expect, test } from "bun:test";
import { ByteReader } from "../../../src/lib/bytes.ts";
import { CopyFacts } from "../../../src/metadata/commands/copied-sources.ts";
import { combineFacts, listUnreachedInQueues } from "../../../src/services/erasure/queue-copies.ts";

const NO_COPIES = CopyFacts.read(new ByteReader(new Uint8Array(64), 0, 64, "zeros"));

test("the facts of two erasures add up what was removed, but not what stays", () => {
  const first = { ...NO_COPIES, deadLetterCount: 2, queuesWithSchedules: 1, protectedStreamCount: 1 };
  const second = { ...NO_COPIES, deadLetterCount: 3, queuesWithSchedules: 1 };
  expect(combineFacts(first, second)).toEqual({ ...first, deadLetterCount: 5 });
});

test("results that cannot be traced get their own remedy, which names no stream", () => {
  const [line, ...others] = listUnreachedInQueues({ ...NO_COPIES, unattributedResultCount: 2 });
  expect(others).toEqual([]);
  expect(line).toEndWith("run pico queue discard-results and erase the keys again");
  expect(line).not.toContain("dead letters");
});

test("the line about children has a remedy for those without a key", () => {
  expect(listUnreachedInQueues({ ...NO_COPIES, queuesWithChildren: 1 })).toEqual([expect.stringMatching(/without a key.*keepFinishedMs/)]);
});
