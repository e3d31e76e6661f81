import { expect, test } from "bun:test";
import { coreSettings } from "../../src/node/core-settings.ts";
import { settingsOf } from "../deploy/launch.ts";

const DATABASE = "postgres://pico@127.0.0.1:1/pico";

test.each([
  [true, ["--wal", "meta"]],
  [true, ["--wal", DATABASE]],
  [true, ["--wal", "meta", "--failover-timeout-ms", "2000"]],
  [false, ["--wal", "meta", "--failover-timeout-ms", "5001"]],
  [false, ["--wal", "postgres://pico@127.0.0.1:1/other"]],
  [false, []],
])("fast failover is %p with the flags %j", async (expected, flags) => {
  const settings = await settingsOf(["serve", ...flags], { PICO_META_URL: DATABASE });
  expect(coreSettings(settings).hasFastFailover).toBe(expected);
});
