/** The thread that builds files for `BuilderThread`. In a build this is a separate entry point; see `io/entry-points.ts`. */

import { systemHeap } from "../../../domain/memory/memory-governor.ts";
import { messageOf } from "../../../lib/errors.ts";
import { MIB } from "../../../lib/units.ts";
import type { SchemaSources } from "../../schemas/schema.ts";
import type { BuilderRequest, BuilderResponse, SchemasReply, SchemasRequest } from "./builder-thread.ts";
import { type AddedPage, type AddedRows, type FileBuilder, type FileEnd, openLocalBuilder } from "./file-builder.ts";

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

async function run({ fileId, call }: BuilderRequest): Promise<AddedPage | AddedRows | FileEnd | null> {
  if (call.method === "open") {
    builders.set(fileId, await openLocalBuilder(call.options, (schemaIds, part) => lookUp({ fileId, schemaIds, part })));
    return null;
  }
  const builder = builders.get(fileId);
  if (builder === undefined) throw new Error("the file is not open");
  if (call.method === "add") return builder.add(call.page);
  if (call.method === "finish") return builder.finish();
  const added = await (call.method === "addFile" ? builder.addFile(call.file) : builder.addMoreRows());
  // Reading a large file back would leave hundreds of MiB of garbage.
  if (added.chunks.length > 0) systemHeap.collect(true);
  return added;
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
