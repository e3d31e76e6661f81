/** Runs the walkthrough in docs/guides/files.md verbatim, and checks the page's columns against the program. */
import { expect, test } from "bun:test";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { COLUMNS } from "../../src/domain/standard-columns.ts";
import { RUNTIME_SETTINGS } from "../support/clean-environment.ts";
import { serveNode } from "../support/command.ts";
import { CURRENT_PROGRAM_IN_SHELL } from "../support/pico-program.ts";
import { makeTemporaryFolder } from "../support/temporary-folder.ts";

const root = join(import.meta.dir, "../..");
const page = readFileSync(join(root, "docs/guides/files.md"), "utf8");
const OUTPUT_MARK = /^#> ?/;

const withoutDaysAndIds = (text: string) =>
  text.replaceAll(/date=[\d-]{10}\/(export|[0-9a-f]{8})-\d+/g, (_, source) => `date=DAY/${source === "export" ? source : "CLUSTER"}-ID`);

test("the walkthrough prints what the page shows", async () => {
  await using directory = await makeTemporaryFolder();
  const node = await serveNode(join(directory.path, "data"));
  const walkthrough = /^```sh\n([\s\S]*?)^```$/m.exec(page)?.[1] ?? "";
  const wrapper = `#!/bin/sh\nexec ${CURRENT_PROGRAM_IN_SHELL} "$@"\n`;
  writeFileSync(join(directory.path, "pico"), wrapper, { mode: 0o755 });
  const shell = Bun.spawn(["bash", "-c", `exec 2>&1\n${walkthrough}`], {
    cwd: directory.path,
    env: { ...RUNTIME_SETTINGS, PATH: `${directory.path}:${process.env.PATH ?? ""}`, HOME: directory.path, PICO_ENDPOINT: node.picoUrl },
    stdio: ["ignore", "pipe", "inherit"],
  });
  const output = await shell.stdout.text();
  expect(await node.stop()).toBe(0);
  const expected = walkthrough.split("\n").filter((line) => OUTPUT_MARK.test(line));
  expect(expected).not.toBeEmpty();
  expect(withoutDaysAndIds(output.replaceAll(directory.path, "/srv/pico"))).toBe(
    withoutDaysAndIds(expected.map((line) => `${line.replace(OUTPUT_MARK, "")}\n`).join("")),
  );
}, 120_000);

test("the page lists every column, in order", () => {
  const section = page.split("\n## Columns")[1]?.split("\n## ")[0] ?? "";
  const firstCells = section.match(/^\| `[^|]+/gm) ?? [];
  expect(firstCells.join("").match(/\w+/g)).toEqual([...COLUMNS]);
});
