import { expect, test } from "bun:test";
import { decisionTable, hotKeyTable, segmentTable } from "../../../src/cli/topic/layout-lines.ts";
import type { TopicLayout, TopicSegment } from "../../../src/client/index.ts";

const UNKNOWN = { owner: null, address: null, load: null, startSeq: 0, finalSeq: null, createdAtMs: 0, sealedAtMs: null, reason: null };

function segment(id: number, lo: number, hi: number, changes: Partial<TopicSegment> = {}): TopicSegment {
  return { id, state: "active", lo, hi, parents: [], children: [], ...UNKNOWN, ...changes };
}

test("active segments are drawn in key order with at least one cell each, and sealed ones follow", () => {
  const segments = [
    segment(0, 0, 2 ** 32, { state: "sealed", children: [1, 2] }),
    segment(2, 2 ** 32 - 5, 2 ** 32),
    segment(3, 0, 2 ** 30, { owner: 2, load: { recordsPerSec: 120.4, bytesPerSec: 9600 } }),
    segment(4, 2 ** 30, 2 ** 32 - 5, { owner: 1, load: { recordsPerSec: 0, bytesPerSec: 0 } }),
  ];
  const topic = { name: "/t", id: 1, kind: "elastic", version: 2, isClosed: false, minSegments: 1, maxSegments: 8 } as const;
  const layout: TopicLayout = { ...topic, segments, omittedSegments: 1, decisions: [] };
  expect(segmentTable(layout, new Map([[3, { start: 5, next: 70 }]]))).toEqual([
    "SEGMENT  KEY RANGE                           SHARE   OWNER  RECORDS/S  BYTES/S  START  NEXT  STATE",
    "3        [########........................]  25.0%   2      120        9.4 KiB  5      70    active",
    "4        [........########################]  75.0%   1      0          0 B      -      -     active",
    "2        [...............................#]  <0.1%   -      -          -        -      -     active",
    "0        [################################]  100.0%  -      -          -        -      -     sealed -> 1,2",
    "and 1 older sealed segment",
  ]);
});

test("a hot key is shown as quoted text that a terminal cannot act on, or in base64", () => {
  const keys = [new TextEncoder().encode("a\n\u001b[2J\u202e"), new Uint8Array([0xff, 0]), null];
  expect(hotKeyTable(keys.map((key, segment) => ({ segment, share: 0.61, key })))).toEqual([
    "SEGMENT  OF ITS LOAD  HOT KEY",
    '0        61%          "a\\n\\u001b[2J\\u202e"',
    "1        61%          base64 /wA=",
    "2        61%          -",
  ]);
});

test("decisions show their outcomes and reasons", () => {
  expect(
    decisionTable([
      { atMs: 61_500, action: "split", outcome: "skipped", segments: [3], children: [], reason: "hot\nkey" },
      { atMs: 0, action: "merge", outcome: "done", segments: [1, 2], children: [3], reason: "quiet" },
    ]),
  ).toEqual([
    "TIME                  DECISION         REASON",
    "1970-01-01T00:01:01Z  did not split 3  hot key",
    "1970-01-01T00:00:00Z  merge 1,2 -> 3   quiet",
  ]);
});
