import { expect, test } from "bun:test";
import { join } from "node:path";
import { SETTINGS } from "../../src/wire/stream-settings.ts";

const { choiceText, hintOf } = await import(join(import.meta.dir, "../../public/app/settings/hints.js"));

test("no hint of a setting has the words or the units of the API", () => {
  const hints: string[] = SETTINGS.map((setting) => hintOf(setting));
  expect(hints.filter((hint) => /\bnull\b|`|milliseconds|many bytes|\b[a-z]+[A-Z]/.test(hint))).toEqual([]);
});

test("a setting without a value is called off only if it is", () => {
  expect(["files", "compactRetention"].map((name) => choiceText({ name }, null))).toEqual(["off", "not set"]);
});
