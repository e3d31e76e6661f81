import { expect, test } from "bun:test";
import { durableStreamsEtag, picoEtag } from "../../../../src/api/http/server/etag.ts";

const page = { streamId: 5, from: 0, next: 1, isClosedEmpty: false };

test("a tag names stream, format and range, and the end of a closed stream", () => {
  const what = btoa("/logs/app:json:5");
  expect(picoEtag("/logs/app", "json", page)).toBe(`"${what}:00000000000000000000:00000000000000000001"`);
  expect(picoEtag("/logs/app", "json", { ...page, from: 1, isClosedEmpty: true })).toEndWith(':00000000000000000001:c"');
});

test("a recreated stream, another format and another range have different tags", () => {
  const tags = [
    picoEtag("/a", "json", page),
    picoEtag("/a", "raw", page),
    picoEtag("/a", "json", { ...page, streamId: 6 }),
    picoEtag("/a", "json", { ...page, next: 2 }),
    durableStreamsEtag({ streamId: 5 }, 0, 1, false),
    durableStreamsEtag({ streamId: 6 }, 0, 1, false),
    durableStreamsEtag({ streamId: 5 }, 0, 1, true),
  ];
  expect(new Set(tags).size).toBe(tags.length);
});
