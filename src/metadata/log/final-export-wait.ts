/** Lets a delete wait for its final export, so that a script which reads the files next usually finds them complete. */
import { type Clock, settlesWithin } from "../../lib/clock.ts";
import { exportErrorOf } from "../apply/files.ts";
import type { View } from "../state/view.ts";
import type { Metadata } from "./metadata.ts";

/** Well below the timeouts of clients, and of calls between nodes. The export goes on afterwards. */
const FINAL_EXPORT_WAIT_MS = 3000;

/** Resolves once the deleted stream or topic has no final export that is making progress, or after a bounded time. */
export async function awaitFinalExport(metadata: Pick<Metadata, "view" | "onApplied">, clock: Clock, scopeId: number): Promise<void> {
  if (!isExporting(metadata.view, scopeId)) return;
  const ended = Promise.withResolvers<void>();
  const unsubscribe = metadata.onApplied(() => {
    if (!isExporting(metadata.view, scopeId)) ended.resolve();
  });
  await settlesWithin(clock, ended.promise, FINAL_EXPORT_WAIT_MS);
  unsubscribe();
}

function isExporting(view: View, scopeId: number): boolean {
  const entries = view.topics.byId(scopeId) === null ? [view.streamById(scopeId)] : [...view.topics.segmentsOf(scopeId)];
  return entries.some((entry) => entry?.finalExport !== undefined && exportErrorOf(view, entry) === null);
}
