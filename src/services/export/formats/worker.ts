/** The thread that builds files for `BuilderThread`. In a build this is a separate entry point; see `io/entry-points.ts`. */

import { systemHeap } from "../../../domain/memory/memory-governor.ts";
import { messageOf } from "../../../lib/errors.ts";
import { freeBuffer } from "../../../lib/memory.ts";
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
  if (call.method === "finish") return builder.finish();
  if (call.method === "addRowGroup") {
    uncollectedBytes += call.group.uncompressedBytes;
    const added = await builder.addRowGroup(call.group, call.bytes);
    // Rows leave far more garbage than their size, which a dictionary makes smaller still.
    if (added.chunks.length > 0) uncollectedBytes += COLLECTION_BYTES;
    return added;
  }
  uncollectedBytes += call.page.bytes.length;
  const added = await builder.add(call.page);
  freeBuffer(call.page.bytes);
  return added;
}

function collectGarbage(): void {
  uncollectedBytes = 0;
  // The runtime keeps the last text that a regular expression has matched, which may be a whole record.
  /./.exec(" ");
  systemHeap.collect(true);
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
  if (uncollectedBytes >= COLLECTION_BYTES) collectGarbage();
};
