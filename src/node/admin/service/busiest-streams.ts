/** Lists the cluster's busiest streams for the admin API, from the nodes' traffic reports. It leaves out hidden streams. */
import type { Static } from "@sinclair/typebox";
import type { RegistrationName } from "../../../domain/identity/registration.ts";
import { type AppendRates, type TrafficReport, weightOf } from "../../../metadata/membership/heartbeat-traffic.ts";
import { isHiddenStream, type StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { BUSIEST_STREAMS_MAX, type BusyStreamResponse } from "../schemas/traffic.ts";
import { topicOf } from "./topic-segments.ts";

export function describeBusiestStreams(
  view: View,
  trafficOf: (name: RegistrationName) => TrafficReport | null,
  isVisible: (entry: StreamEntry) => boolean,
): Static<typeof BusyStreamResponse>[] {
  // A stream that has just moved is in the reports of both nodes.
  const sums = new Map<number, AppendRates>();
  for (const { name, state } of view.unendedRegistrations()) {
    const report = state === "live" ? trafficOf(name) : null;
    for (const { streamId, recordsPerSec, bytesPerSec } of report?.streams ?? []) {
      const sum = sums.get(streamId) ?? { recordsPerSec: 0, bytesPerSec: 0 };
      sums.set(streamId, { recordsPerSec: sum.recordsPerSec + recordsPerSec, bytesPerSec: sum.bytesPerSec + bytesPerSec });
    }
  }
  const busiest: Static<typeof BusyStreamResponse>[] = [];
  for (const [streamId, rates] of [...sums].sort(([, left], [, right]) => weightOf(right) - weightOf(left))) {
    const entry = view.streamById(streamId);
    if (entry === null || entry.isDeleted || isHiddenStream(entry) || weightOf(rates) === 0 || !isVisible(entry)) continue;
    busiest.push({
      name: entry.name,
      streamId,
      topic: topicOf(view, entry),
      nodeId: view.ownerOf(entry)?.owner.name.nodeId ?? null,
      appendRecordsPerSec: Math.round(rates.recordsPerSec * 10) / 10,
      appendBytesPerSec: rates.bytesPerSec,
    });
    if (busiest.length === BUSIEST_STREAMS_MAX) break;
  }
  return busiest;
}
