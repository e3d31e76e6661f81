/**
 * Reads a page for a reader that takes many streams in turn, such as a group's member. The larger its pages are, the longer each stream
 * waits for its next turn. So they shrink as retention comes close, by the rule for the turns of a topic's reader.
 */
import type { ReadPage, ReadRequest } from "../../../services/streams/stream-service.ts";
import { sampleOf } from "../../../services/topics/read/sweep.ts";
import { usableLeadOf } from "../../../services/topics/read/turn-size.ts";
import { recordsOf } from "../../../services/topics/segments/local-segments.ts";
import type { PicoContext } from "./context.ts";

export async function readTurn({ service, settings, clock }: PicoContext, request: ReadRequest): Promise<ReadPage> {
  const { retention } = (await service.head(request.name)).settings;
  if (retention === undefined || request.bytesMax <= settings.pageBytes) return service.read(request);

  const smallest = await service.read({ ...request, bytesMax: settings.pageBytes });
  if (smallest.isUpToDate) return smallest;
  const { info, from, next } = smallest;
  const records = recordsOf(smallest);
  const nowMs = clock.nowMs();
  const sample = { ...sampleOf(records, next - from), ageMs: nowMs - (records[0]?.timestampMs ?? nowMs) };
  const backlogBytes = ((info.nextOffset - from) * sample.bytes) / sample.offsetCount;
  const turnBytes = Math.floor(usableLeadOf({ entry: info, from, tail: info.nextOffset }, sample) * backlogBytes);
  return turnBytes > settings.pageBytes ? service.read({ ...request, bytesMax: Math.min(request.bytesMax, turnBytes) }) : smallest;
}
