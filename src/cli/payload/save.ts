/** What `--save DIR` does: downloads the payloads of the records that are read. */
import { createReadStream, createWriteStream } from "node:fs";
import fs from "node:fs/promises";
import { join, resolve } from "node:path";
import { pipeline } from "node:stream/promises";
import { isStreamError } from "../../client/core/errors/stream-error.ts";
import type { PayloadReference } from "../../client/payload/download.ts";
import { chunksOf } from "../../client/payload/source.ts";
import type { PicoRecord } from "../../client/pico/records.ts";
import { TopicRecord } from "../../client/pico/topic-page.ts";
import { PicoClient } from "../../client/pico-client.ts";
import { toSafeFileName } from "../../domain/file-name.ts";
import { hashChunks } from "../../io/storage/chunks.ts";
import { fileError, isPathMissing, withFileErrors } from "../../io/storage/file/errors.ts";
import { PicoError } from "../../lib/errors.ts";
import { randomHex } from "../../lib/random.ts";
import { type ClientSettings, toClientOptions } from "../connection/client-flags.ts";
import type { OutageNotice } from "../connection/outage-notice.ts";
import type { ReadPage } from "../connection/stream-client.ts";
import type { CommandCall } from "../framework/command-definition.ts";
import { defineCallFlag, type FlagDefinition } from "../framework/flag-definition.ts";
import { unsupported } from "../framework/format-error.ts";
import type { ProgramProcess } from "../framework/program-process.ts";
import { ProgressLine } from "../framework/progress-line.ts";
import { toPlainLine } from "../framework/terminal-text.ts";
import { extensionOfType } from "./file-types.ts";
import { formatProgressBar } from "./progress-bar.ts";

export const SAVE_FLAG: FlagDefinition = defineCallFlag(
  "--save",
  "DIR",
  "download and verify each record's payload into this directory",
  null,
);

export const KEEP_NAMES_FLAG: FlagDefinition = defineCallFlag(
  "--keep-names",
  null,
  "with --save, use the file names that the writers gave",
  null,
);

/** File systems allow 255, and the position and the suffix of a temporary file need the rest. */
const KEPT_NAME_BYTES_MAX = 200;

/** Returns null without `--save`. Throws `unsupported` over Durable Streams. */
export function openPayloadSaver({ values, self }: CommandCall, settings: ClientSettings, notice: OutageNotice): PayloadSaver | null {
  const directory = values.text(SAVE_FLAG.flag);
  const keepsNames = values.isOn(KEEP_NAMES_FLAG.flag);
  if (directory === null && keepsNames) throw new PicoError("settings", "--keep-names needs --save DIR", { flag: KEEP_NAMES_FLAG.flag });
  if (directory === null) return null;
  if (settings.protocol === "ds")
    throw unsupported("--save: Durable Streams does not show which records are payloads; use --protocol pico");
  return new PayloadSaver(self, new PicoClient(toClientOptions(settings, notice)), directory.text, keepsNames);
}

export class PayloadSaver {
  readonly #progress: ProgressLine;

  constructor(
    private readonly self: ProgramProcess,
    private readonly client: PicoClient,
    private readonly directory: string,
    private readonly keepsNames: boolean,
  ) {
    this.#progress = new ProgressLine(self);
  }

  /** Resolves once every payload of the page is verified and on disk. */
  async save(page: ReadPage, signal?: AbortSignal): Promise<void> {
    for (const record of "records" in page ? page.records : []) {
      if (record.payload === null) continue;
      const shown = await this.#saveOne(fileNamesOf(record, record.payload, this.keepsNames), record.payload, signal);
      this.self.errors.write(`saved ${toPlainLine(shown)}\n`);
    }
  }

  /** Uses the first name that no other file has, and returns its path. Throws `conflict` if there is none. */
  async #saveOne(names: readonly string[], payload: PayloadReference, signal: AbortSignal | undefined): Promise<string> {
    let path = "";
    for (const name of names) {
      const shown = join(this.directory, name);
      path = resolve(this.self.workingDirectory, shown);
      const found = await inspectFile(path, payload);
      if (found === "absent") await this.#download(path, payload, signal).finally(() => this.#progress.clear());
      if (found !== "other") return shown;
    }
    throw new PicoError("conflict", `${path} exists and is not this record's payload; move it, or save to another directory`);
  }

  /** The file gets its name only when it is complete. */
  async #download(path: string, payload: PayloadReference, signal: AbortSignal | undefined): Promise<void> {
    const directory = resolve(path, "..");
    await withFileErrors("create", directory, () => fs.mkdir(directory, { recursive: true }));
    const temporary = `${path}.${randomHex(this.self.random, 4)}.part`;
    const download = this.client.payload(payload, {
      onProgress: (progress) => this.#progress.show(() => formatProgressBar(progress)),
      ...(signal === undefined ? {} : { signal }),
    });
    try {
      await pipeline(chunksOf(download.stream()), createWriteStream(temporary, { flags: "wx", flush: true }));
      await fs.rename(temporary, path);
    } catch (error) {
      await fs.rm(temporary, { force: true });
      throw isStreamError(error) || signal?.aborted ? error : fileError("write", path, null, error);
    }
  }
}

/**
 * `17.mp4`, or `3-17.mp4` for a record of segment 3. Nothing that a writer chose is part of it unless `keepsNames` is set. The names
 * are then `big.mp4` and `17-big.mp4`, in the order in which to try them.
 */
function fileNamesOf(record: PicoRecord, { contentType, fileName = "" }: PayloadReference, keepsNames: boolean): string[] {
  const position = `${record instanceof TopicRecord ? `${record.segment}-` : ""}${record.seq}`;
  const kept = keepsNames ? toSafeFileName(fileName) : "";
  if (kept === "" || Buffer.byteLength(kept) > KEPT_NAME_BYTES_MAX) return [position + extensionOfType(contentType)];
  return [kept, `${position}-${kept}`];
}

async function inspectFile(path: string, { size, sha256 }: PayloadReference): Promise<"absent" | "saved" | "other"> {
  try {
    const stats = await fs.stat(path);
    return stats.isFile() && stats.size === size && (await hashChunks(createReadStream(path))) === sha256 ? "saved" : "other";
  } catch (error) {
    if (isPathMissing(error)) return "absent";
    throw fileError("read", path, null, error);
  }
}
