/** The thread that builds files for `BuilderThread`. In a compiled executable this is a separate entry point. */
import { sleep, systemClock } from "../../../lib/clock.ts";
import { messageOf } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/limits.ts";
import { systemHeap } from "../../../lib/memory-governor.ts";
import type { SchemaSources } from "../../schemas/schema.ts";
import type { BuilderRequest, BuilderResponse, SchemasReply, SchemasRequest } from "./builder-thread.ts";
import { type AddedPage, type FileBuilder, type FileEnd, openLocalBuilder } from "./file-builder.ts";

declare const self: Worker;

/** The thread's garbage is collected after this much input. Left to the runtime, it would take tens of MiB more. */
const COLLECTION_BYTES = 6 * MIB;

const builders = new Map<number, FileBuilder>();
/** By file: takes the reply to its latest request for schemas. */
const schemaWaiters = new Map<number, (sources: SchemaSources) => void>();
let uncollectedBytes = 0;

function lookUp(request: SchemasRequest): Promise<SchemaSources> {
  self.postMessage(request);
  return new Promise((resolve) => schemaWaiters.set(request.fileId, resolve));
}

/** Reading a file back would leave hundreds of MiB of garbage, and keep the other files waiting. */
function pause(): Promise<void> {
  systemHeap.collect(true);
  return sleep(systemClock, 1);
}

async function run({ fileId, call }: BuilderRequest): Promise<Pick<AddedPage, "chunks"> | FileEnd | null> {
  if (call.method === "open") {
    builders.set(fileId, await openLocalBuilder(call.options, (schemaIds, part) => lookUp({ fileId, schemaIds, part }), pause));
    return null;
  }
  const builder = builders.get(fileId);
  if (builder === undefined) throw new Error("the file is not open");
  if (call.method === "addFile") return builder.addFile(call.file);
  return call.method === "add" ? builder.add(call.page) : builder.finish();
}

self.onmessage = async ({ data }: MessageEvent<BuilderRequest | SchemasReply | { readonly closedId: number }>): Promise<void> => {
  if ("closedId" in data) {
    schemaWaiters.delete(data.closedId);
    builders.delete(data.closedId);
    return;
  }
  const { fileId } = data;
  if ("sources" in data) return schemaWaiters.get(fileId)?.(data.sources);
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
