/** The thread that builds files for `BuilderThread`. In a compiled executable this is a separate entry point. */
import { messageOf } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import { systemHeap } from "../../../lib/memory-governor.ts";
import type { BuilderRequest, BuilderResponse } from "./builder-thread.ts";
import { type AddedPage, type FileBuilder, type FileEnd, openLocalBuilder } from "./file-builder.ts";

declare const self: Worker;

/** The thread's garbage is collected after this much input. Left to the runtime, it would take tens of MiB more. */
const COLLECTION_BYTES = 6 * MIB;

const builders = new Map<number, FileBuilder>();
let uncollectedBytes = 0;

async function run({ fileId, call }: BuilderRequest): Promise<Pick<AddedPage, "chunks"> | FileEnd | null> {
  if (call.method === "open") {
    builders.set(fileId, await openLocalBuilder(call.options));
    return null;
  }
  const builder = builders.get(fileId);
  if (builder === undefined) throw new Error("the file is not open");
  if (call.method === "addFile") return builder.addFile(call.file);
  return call.method === "add" ? builder.add(call.page) : builder.finish();
}

self.onmessage = async ({ data }: MessageEvent<BuilderRequest | { readonly closedId: number }>): Promise<void> => {
  if ("closedId" in data) {
    builders.delete(data.closedId);
    return;
  }
  const { fileId } = data;
  try {
    const value = await run(data);
    self.postMessage({ fileId, value } satisfies BuilderResponse, value?.chunks.map(({ buffer }) => buffer as ArrayBuffer) ?? []);
  } catch (error) {
    self.postMessage({ fileId, problem: messageOf(error) } satisfies BuilderResponse);
  }
  if (data.call.method === "add") uncollectedBytes += data.call.page.bytes.length;
  if (uncollectedBytes < COLLECTION_BYTES) return;
  uncollectedBytes = 0;
  systemHeap.collect(true);
};
