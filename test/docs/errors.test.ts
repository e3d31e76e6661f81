/** docs/reference/errors.md has one entry per error code, with the statuses that the server sends. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { WIRE_ERRORS } from "../../src/wire/error-table.ts";

const root = dirname(dirname(import.meta.dir));
const page = readFileSync(join(root, "docs/reference/errors.md"), "utf8");
const entries = page.split(/^### /m).slice(1);

test("every error code has one entry on the page, and no entry has an unknown code", () => {
  const named = entries.map((entry) => /^`([a-z_]+)`\n/.exec(entry)?.[1]);
  expect(named.toSorted()).toEqual(Object.keys(WIRE_ERRORS).toSorted());
});

test("every entry starts with the status and the code that the server sends, and explains them", () => {
  const wrong = Object.entries(WIRE_ERRORS).filter(([code, wire]) => {
    const start = `\`${code}\`\n\nStatus ${wire.status}${wire.code === code ? "" : `, sent as \`${wire.code}\``}. `;
    return !entries.some((entry) => entry.startsWith(start));
  });
  expect(wrong).toEqual([]);
});
