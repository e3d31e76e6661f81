/** Packs and unpacks the archive for Linux x64 as a release does; run `./compile.sh` first. */
import { afterAll, beforeAll, expect, setDefaultTimeout, test } from "bun:test";
import { readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { dependencies, devDependencies, version } from "../../../package.json";
import { unpackArchive, writeArchive } from "../../../scripts/release/archive.ts";
import { bunAdditions } from "../../../scripts/release/bun-additions.ts";
import { hasOrderedBytecode } from "../../../scripts/release/bytecode.ts";
import { PLATFORMS, ROOT } from "../../../scripts/release/platforms.ts";
import { WHEEL_BYTES_MAX } from "../../../scripts/release/publish/release-files.ts";
import { makeTemporaryFolder } from "../../support/temporary-folder.ts";

setDefaultTimeout(300_000);

const folder = await makeTemporaryFolder();
let executable = "";
let notices = "";

beforeAll(async () => {
  // A release's level of compression would take longer than all these tests.
  await writeArchive("linux-x64", folder.path, { compressionLevel: 1 });
  executable = await unpackArchive("linux-x64", folder.path, folder.path);
  notices = readFileSync(join(dirname(executable), "THIRD-PARTY-NOTICES.txt"), "utf8");
});

afterAll(() => folder[Symbol.asyncDispose]());

test("the archive has one directory with the executable, the licence and the notices", () => {
  expect(readdirSync(folder.path).sort()).toEqual([`pico-${version}-linux-x64`, `pico-${version}-linux-x64.tar.gz`]);
  const directory = dirname(executable);
  const modes = readdirSync(directory).map((name) => [name, statSync(join(directory, name)).mode & 0o700]);
  expect(Object.fromEntries(modes)).toEqual({ pico: 0o700, LICENSE: 0o600, "THIRD-PARTY-NOTICES.txt": 0o600 });
  expect(readFileSync(join(directory, "LICENSE"), "utf8")).toBe(readFileSync(join(ROOT, "LICENSE"), "utf8"));
});

test("the executable is the one that the tests run, and runs from ordered bytecode", async () => {
  expect(readFileSync(executable).equals(readFileSync(join(ROOT, "dist/pico")))).toBe(true);
  expect(await hasOrderedBytecode([executable])).toBe(true);
  expect(await hasOrderedBytecode([process.execPath, join(ROOT, "src/cli/main.ts")])).toBe(false);
});

// The wheel has the manual too, but its better compression saves several times that size.
test("the archive is small enough for a wheel", () => {
  expect(statSync(join(folder.path, `pico-${version}-linux-x64.tar.gz`)).size).toBeLessThanOrEqual(WHEEL_BYTES_MAX);
});

test("the notices name every dependency, and every package whose modules the executable names", () => {
  const named = new Set([...notices.matchAll(/^=+\n(\S+) \d\S* \(/gm)].map(([, name]) => name));
  // The bundler puts a comment with its path before each module.
  const comments = readFileSync(executable, "latin1").matchAll(/^\/\/ \S*node_modules\/((?:@[^/\s]+\/)?[^/\s]+)\//gm);
  const bundled = new Set([...comments].map(([, name]) => name));
  expect(bundled).toContain("sonic-boom");
  expect([...Object.keys(dependencies), ...bundled].filter((name) => !named.has(name))).toEqual([]);
  expect(Object.keys(devDependencies).filter((name) => named.has(name) && !bundled.has(name))).toEqual([]);
});

test.each([
  "elysia/LICENSE",
  "uplot/LICENSE",
  "oauth4webapi/LICENSE.md",
  "swagger-ui-dist/NOTICE",
  "swagger-ui-dist/swagger-ui-bundle.js.LICENSE.txt",
])("the notices have the text of %s", (file) => {
  expect(
    notices.includes(
      readFileSync(join(ROOT, "node_modules", file), "utf8")
        .replaceAll("\r\n", "\n")
        .trim(),
    ),
  ).toBe(true);
});

test("the notices have Kafka's, and Bun's with its copyright, its libraries and both versions of the LGPL", () => {
  const expected = [
    readFileSync(join(ROOT, "src/api/kafka/wire/KAFKA-NOTICE"), "utf8").trim(),
    `Bun ${Bun.version} (MIT)`,
    "Copyright 2023 Codeblog Corp. All rights reserved.",
    `commit ${process.versions.webkit}`,
    "boringssl",
    "GNU LIBRARY GENERAL PUBLIC LICENSE",
    "GNU LESSER GENERAL PUBLIC LICENSE",
    "based in part on the work of the Independent JPEG Group",
    readFileSync(join(ROOT, "scripts/release/bun-licences/zstd.txt"), "utf8").trim(),
  ];
  expect(expected.filter((text) => !notices.includes(text))).toEqual([]);
});

test("the notices list what Bun has added since its statement, with the terms of each licence", () => {
  expect(notices).toContain(`Bun ${devDependencies["@types/bun"]} describes its licence`);
  expect(notices).toContain(`/blob/${Bun.revision}/LICENSE.md`);
  expect(notices).not.toContain("missing from these notices");
  expect(notices).toMatch(/^Further software in Bun \S+ \(MIT\)$.*?^ {2}Prettier$.*?^Permission is hereby granted/ms);
  expect(notices).toContain("  Prettier\n    Copyright © James Long and contributors\n");
  const expected = bunAdditions().flatMap(({ projects, terms }) => [...Object.keys(projects).map((name) => `  ${name}\n`), terms]);
  expect(expected.filter((text) => !notices.includes(text))).toEqual([]);
});

test("a release has the platforms that compile.sh builds", () => {
  expect(readFileSync(join(ROOT, "compile.sh"), "utf8")).toContain(`\nplatforms=(${PLATFORMS.join(" ")})\n`);
});
