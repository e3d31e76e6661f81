/** Measures the heap of a node that runs in another process. */
import { join } from "node:path";
import type { ChildServer } from "../../test/support/child-server.ts";
import { eventually } from "../../test/support/eventually.ts";

const REPLY_MS_MAX = 300_000;

/** The node must be started with these variables. */
export const HEAP_PROBE_ENVIRONMENT = { BUN_OPTIONS: `--preload ${join(import.meta.dir, "heap-probe.ts").replaceAll(" ", "\\ ")}` };

/** The size of the heap after a full collection. `readOutput` is for a server whose output goes to a file. */
export async function heapBytesOf(server: ChildServer, readOutput = (): string => server.output): Promise<number> {
  const printedLength = readOutput().length;
  const reply = (): string | undefined => /heap bytes: (\d+)\n/.exec(readOutput().slice(printedLength))?.[1];
  server.signal("SIGUSR2");
  await eventually("the node prints the size of its heap", () => reply() !== undefined, REPLY_MS_MAX);
  return Number(reply());
}
