import { describe, test } from "bun:test";
import { existsSync } from "node:fs";
import { CHROMIUM_PATH } from "../../support/chromium.ts";

/** Only a test that hangs reaches this limit. On a busy machine, a page can take many seconds to load. */
export const TEST_MS_MAX = 300_000;

/** Like `describe`, for tests that need Chromium. Without it they are skipped, or fail when `CI` is set. */
export function describeInBrowser(name: string, define: () => void): void {
  const isMissing = !existsSync(CHROMIUM_PATH);
  const reason = `no Chromium at ${CHROMIUM_PATH}: apt-get install chromium, or PICO_TEST_CHROMIUM=PATH`;
  if (isMissing && process.env.CI !== undefined) {
    test(`${name}: Chromium is installed`, () => {
      throw new Error(reason);
    });
    return;
  }
  if (isMissing) console.log(`skipped: ${reason}`);
  describe.skipIf(isMissing)(name, define);
}
