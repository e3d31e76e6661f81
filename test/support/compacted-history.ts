/** A history that compaction turns into three records, with gaps before and between them. */
import { PicoClient, type PicoStream, type TopicPartition } from "../../src/client/index.ts";
import { eventually } from "./eventually.ts";

const HISTORY = [
  ...Array.from({ length: 1000 }, (_, at) => ({ key: "a", body: String(at) })),
  { key: "b", body: "0" },
  { key: "b", body: "1" },
  { key: "deleted", body: "0" },
  { key: "deleted", body: "1" },
  { key: "deleted", body: null },
  { key: "c", body: "0" },
];

export const SURVIVORS: readonly string[] = ["999 a=999", "1001 b=1", "1005 c=0"];
export const COMPACTED_TAIL = HISTORY.length;
/** The lag forces an upload, which compaction needs. */
export const QUICK_COMPACTION = { compact: true, compactMaxLagMs: 100, tombstoneRetentionMs: 0 } as const;

/** Appends the history, and waits until only the survivors are left. */
export async function appendAndCompact(stream: TopicPartition): Promise<void> {
  await stream.append(HISTORY);
  await eventually(`${stream.name} is compacted`, async () => (await stream.read()).records.length === SURVIVORS.length);
}

export async function createCompactedStream(picoUrl: string, name: string): Promise<PicoStream> {
  const stream = new PicoClient({ url: picoUrl }).stream(name);
  await stream.create({ contentType: "text/plain" });
  await stream.updateSettings(QUICK_COMPACTION);
  await appendAndCompact(stream);
  return stream;
}
