import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { QUEUE_SETTING_LIST } from "../../src/wire/queue-settings.ts";

const UNITS = { s: 1000, min: 60_000, h: 3_600_000, day: 86_400_000 };
const page = readFileSync(new URL("../../docs/reference/queue-settings.md", import.meta.url), "utf8");
const rows = [...page.matchAll(/^\| `(\w+)` \| (.+?) \| (.+?) \| .+ \|$/gm)].map(([, name, flag, fallback]) => ({ name, flag, fallback }));

function parseDefault(text) {
  if (text === "none" || text === "no limit") return null;
  const [value, unit] = text.replace(/[`,]/g, "").split(" ");
  return unit === undefined ? JSON.parse(value) : Number(value) * UNITS[unit];
}

test("the reference has a row for each setting of a queue, with its flag and its default", () => {
  expect(rows.map(({ name }) => name).sort()).toEqual(QUEUE_SETTING_LIST.map(({ name }) => name).sort());
  for (const setting of QUEUE_SETTING_LIST) {
    const { name, flag, fallback } = rows.find((row) => row.name === setting.name);
    expect([name, flag.match(/--[a-z-]+/)?.[0]]).toEqual([name, setting.flag?.name]);
    if (setting.default !== undefined) expect([name, parseDefault(fallback)]).toEqual([name, setting.default]);
  }
});
