/** Decodes the batch bodies of the Pico protocol in one go. The server does it in steps. */
import { picoJsonBatchSteps } from "../../src/api/http/codec/pico-json-batch.ts";
import type { NewRecord } from "../../src/engine/records/record.ts";
import { runInline } from "../../src/lib/async/work-queue.ts";
import { picoBinaryBatchSteps } from "../../src/wire/pico-binary-batch.ts";

export function decodePicoJsonBatch(body: Uint8Array): NewRecord[] {
  return runInline(picoJsonBatchSteps(body));
}

export function decodePicoBinaryBatch(body: Uint8Array): NewRecord[] {
  return runInline(picoBinaryBatchSteps(body));
}
