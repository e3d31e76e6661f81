import { expect, test } from "bun:test";
import { renderServeReference, SERVE_REFERENCE_PATH } from "../../scripts/serve-reference.ts";
import { defineFlag } from "../../src/cli/framework/flag-definition.ts";
import { SERVE_FLAGS } from "../../src/cli/server/serve-flags.ts";

test("the page is what `bun scripts/serve-reference.ts` makes of the flags of pico serve", async () => {
  const page = await Bun.file(SERVE_REFERENCE_PATH).text();
  expect(page, "docs/reference/serve.md is stale; run bun scripts/serve-reference.ts").toBe(renderServeReference(SERVE_FLAGS));
});

test("a row has the variable and the default, and escapes what Markdown would interpret", () => {
  const flag = defineFlag("--peer-url", "URL|any", "the peer: http://HOST, or * (see --zone)", "any");
  const row = "| `--peer-url URL\\|any`, `PICO_PEER_URL` | any | the peer: `http://HOST`, or `*` (see `--zone`) |";
  expect(renderServeReference([flag]).split("\n")).toContain(row);
});
