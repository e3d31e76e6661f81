import { expect, test } from "bun:test";
import { dayEndMs, filePath, streamDirectory } from "../../../../src/services/export/formats/paths.ts";

test("a path has the stream, the UTC day and an offset that sorts as text", () => {
  const firstTimestampMs = Date.parse("2030-01-31T23:59:59.999Z");
  expect(filePath({ streamName: "/orders", source: "a1-7", firstOffset: 42, firstTimestampMs, format: "parquet" })).toBe(
    "orders/date=2030-01-31/a1-7-00000000000000000042.parquet",
  );
  expect([dayEndMs(firstTimestampMs), dayEndMs(firstTimestampMs + 1)]).toEqual([Date.parse("2030-02-01"), Date.parse("2030-02-02")]);
});

test.each([
  ["/logs/app_1-a", "logs.app_1-a"],
  ["/logs.app", "logs~2eapp"],
  ["/Orders", "~4frders"],
  ["/orders/", "orders~2f"],
  ["//a", "~2fa"],
  ["/_a", "~5fa"],
  ["/a/date=2030-01-31", "a.date~3d2030-01-31"],
  ["/..\\é*", "~2e~2e~5c~c3~a9~2a"],
  ["/nul/a", "~6eul.a"],
])("the directory of %s is %s", (name, directory) => {
  expect(streamDirectory(name)).toBe(directory);
});

test("different names get different, safe directories, even if case is ignored", () => {
  const parts = ["", "a", "A", ".", "/", "~", "~2e", "_", "😀", "é".repeat(40), "a".repeat(300)];
  const names = new Set(parts.flatMap((first) => parts.flatMap((second) => parts.map((third) => `/${first}${second}${third}`))));
  names.delete("/");
  const directories = [...names].map(streamDirectory);
  expect(new Set(directories).size).toBe(names.size);
  expect(directories.filter((directory) => !/^(?![._])[a-z0-9._~-]{1,200}(?<!\.)$/.test(directory))).toEqual([]);
});
