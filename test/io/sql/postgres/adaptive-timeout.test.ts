import { expect, test } from "bun:test";
import { AdaptiveTimeout } from "../../../../src/io/sql/postgres/adaptive-timeout.ts";
import { POSTGRES_FAILOVER_CALL_MS } from "../../../../src/io/sql/postgres/limits.ts";
import { SQL_CALL_TIMEOUT_MS } from "../../../../src/io/sql/sqlite/limits.ts";

test("the timeout doubles up to the general call timeout, and resets after a success", () => {
  const timeout = new AdaptiveTimeout();
  const seen = [timeout.ms];
  for (let timeouts = 0; timeouts < 4; timeouts++) {
    timeout.recordTimeout();
    seen.push(timeout.ms);
  }
  const first = POSTGRES_FAILOVER_CALL_MS;
  expect(seen).toEqual([first, 2 * first, 4 * first, SQL_CALL_TIMEOUT_MS, SQL_CALL_TIMEOUT_MS]);
  timeout.recordSuccess();
  expect(timeout.ms).toBe(first);
});
