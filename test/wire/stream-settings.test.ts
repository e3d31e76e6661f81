/** The table of settings: that the rest of the source leaves the names to it, and that its entries agree with each other. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { Glob } from "bun";
import type {
  CreateOptions,
  StreamSettings,
  StreamState,
  TopicCreateOptions,
  TopicSettings,
  TopicSettingsChanges,
} from "../../src/client/index.ts";
import { EXPORT_FORMATS } from "../../src/metadata/commands/file-commands.ts";
import { isValid } from "../../src/wire/setting.ts";
import {
  COMMON_SETTINGS,
  type CommonValues,
  HEADER_SETTINGS,
  type HeaderValues,
  SETTINGS,
  STREAM_SETTINGS,
} from "../../src/wire/stream-settings.ts";

// The client's public types are written by hand, for their comments. These lines fail to compile if one of them lacks a setting.
type Declares<Type, Name extends keyof Type> = Name;
type _ClientTypes = [
  Declares<TopicSettings | TopicSettingsChanges, keyof typeof STREAM_SETTINGS>,
  Declares<StreamSettings, keyof CommonValues>,
  Declares<CreateOptions | TopicCreateOptions | StreamState<number>, keyof HeaderValues>,
];

test("retentionBytes, in any spelling, is named in at most 12 files of src and public", () => {
  const root = join(import.meta.dir, "../..");
  const paths = ["src", "public"].flatMap((folder) => [...new Glob(`${folder}/**/*.{ts,js,html}`).scanSync(root)]);
  const naming = paths.filter((path) => /retention\??[-_. ]?bytes/i.test(readFileSync(join(root, path), "utf8")));
  expect(naming.length, naming.join("\n")).toBeWithin(1, 13);
});

test("no two settings share a stored field, header, flag or Kafka config", () => {
  const names = SETTINGS.flatMap(({ section, key, header, flag, kafka }) => [`${section}/${key}`, header?.name, flag?.name, kafka?.name]);
  const given = names.filter((name) => name !== undefined);
  expect(given).toEqual([...new Set(given)]);
});

test("a setting that every stream has, or that a flag sets, has a valid default", () => {
  const settings = SETTINGS.filter((setting) => COMMON_SETTINGS.includes(setting) || setting.flag !== undefined);
  expect(settings.filter((setting) => setting.default !== null && !isValid(setting.type, setting.default))).toEqual([]);
});

test("only the settings that every stream has can be headers and Kafka configs", () => {
  expect(COMMON_SETTINGS).toContainValues([...HEADER_SETTINGS, ...SETTINGS.filter(({ kafka }) => kafka !== undefined)]);
});

test("the choices of files are the formats that can be stored", () => {
  expect(STREAM_SETTINGS.files.type.choices).toEqual(EXPORT_FORMATS);
});
