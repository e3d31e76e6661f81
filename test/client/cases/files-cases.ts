/** The continuous export as files, in both protocols. */

import { type FileFormat, type FilesStatus, isStreamError } from "../../../src/client/index.ts";
import { equal } from "../../e2e/pico/expect.ts";
import { OPTION_DEFAULTS } from "../../support/option-defaults.ts";
import { type ClientCase, expectError } from "../client-suite.ts";

const DAY_MS = 86_400_000;
const NO_FILES = { partitions: 1, contentType: "application/octet-stream", retentionMs: null, retentionBytes: null, ...OPTION_DEFAULTS };

/** A slow machine may need more than one flush. */
async function flushed(handle: { flushFiles(): Promise<FilesStatus> }, attempts = 5): Promise<FilesStatus> {
  try {
    return await handle.flushFiles();
  } catch (error) {
    if (!isStreamError(error, "unavailable") || attempts === 1) throw error;
    return flushed(handle, attempts - 1);
  }
}

const streamCases = (["pico", "durable"] as const).flatMap((protocol): ClientCase[] => [
  {
    name: `${protocol}: create turns files on, a flush writes them, and updateSettings changes them`,
    async run(context) {
      const stream = context[protocol].stream(`${context.name}/a b?`);
      await expectError(stream.flushFiles(), "not_found");
      await stream.create({ files: "jsonl" });
      await stream.updateSettings({ filesIntervalMs: DAY_MS });
      await stream.append("one");
      const { location, ...counts } = await flushed(stream);
      equal({ ...counts, warning: typeof counts.warning }, { fileCount: 1, lagRecords: 0, error: null, warning: "string" }, "status");
      equal(location.endsWith(".a~20b~3f"), true, `the directory in ${location}`);
      const settings = await stream.settings();
      equal(settings, { ...NO_FILES, files: "jsonl", filesIntervalMs: DAY_MS, filesStatus: { location, ...counts } }, "settings");
      equal(await stream.updateSettings(settings), settings, "settings that are sent back");
      await expectError(stream.create({ files: "parquet" }), "conflict");
      const { files, filesIntervalMs } = await stream.updateSettings({ files: "parquet", filesIntervalMs: null });
      equal([files, filesIntervalMs], ["parquet", 300_000], "changed");
      equal(Object.keys(await stream.updateSettings({ files: null })), Object.keys(NO_FILES), "members without files");
      await expectError(stream.flushFiles(), "conflict");
    },
  },
  {
    name: `${protocol}: an invalid format or interval of files changes nothing`,
    async run(context) {
      const stream = context[protocol].stream(context.name);
      for (const files of ["csv", ""]) await expectError(stream.create({ files: files as FileFormat }), "bad_request");
      await expectError(stream.head(), "not_found");
      await stream.create();
      for (const filesIntervalMs of [Number.NaN, 999, DAY_MS + 1]) {
        await expectError(stream.updateSettings({ files: "jsonl", filesIntervalMs }), "bad_request");
      }
      equal(await stream.settings(), NO_FILES, "unchanged");
    },
  },
]);

export const filesCases: readonly ClientCase[] = [
  ...streamCases,
  {
    name: "a topic's flush writes a file for each partition with records",
    async run({ pico, name }) {
      const topic = pico.topic(name);
      await topic.create({ partitions: 3, files: "parquet" });
      for (const id of [0, 2]) await topic.partition(id).append("one");
      const status = await flushed(topic);
      equal([status.fileCount, status.lagRecords], [2, 0], "files and lag");
      equal((await topic.settings()).filesStatus?.location, status.location, "location");
      equal("files" in (await topic.updateSettings({ files: null })), false, "turned off");
    },
  },
];
