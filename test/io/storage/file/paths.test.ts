import { expect, test } from "bun:test";
import { posix, win32 } from "node:path";
import { containsPath, formatFileUrl, pathOfUrlPath } from "../../../../src/io/storage/file/paths.ts";

const LOCATIONS = [
  { system: posix, path: "/srv/my data/100%", url: "file:///srv/my data/100%" },
  { system: posix, path: "/C:/back\\slash", url: "file:///C:/back\\slash" },
  { system: win32, path: "C:\\my data\\files", url: "file:///C:/my data/files" },
  { system: win32, path: "\\\\server\\share\\files", url: "file:////server/share/files" },
];

test.each(LOCATIONS)("$path has the URL $url, which leads back to it", ({ system, path, url }) => {
  expect(formatFileUrl(path, system)).toBe(url);
  expect(system.normalize(pathOfUrlPath(url.slice("file://".length), system))).toBe(path);
});

test.each(["C:\\data", "C:/data", "data/objects", "/data"])("on Windows, %s after the scheme stays as it is", (path) => {
  expect(pathOfUrlPath(path, win32)).toBe(path);
});

test.each([
  ["C:\\files", true],
  ["c:\\files\\..orders", true],
  ["C:\\files 2", false],
  ["C:\\", false],
  ["D:\\files", false],
])("whether C:\\files contains %s is %p", (path, expected) => {
  expect(containsPath("C:\\files", path, win32)).toBe(expected);
});
