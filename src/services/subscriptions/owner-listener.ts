/** Chooses the listener on which a stream's owner gets messages about subscriptions. A node need not have one for Durable Streams. */
import type { StreamEntry } from "../../metadata/state/entries.ts";
import type { View } from "../../metadata/state/view.ts";

export function ownerListener(view: View, entry: StreamEntry | null): "pico" | "durableStreams" {
  return entry !== null && view.ownerOf(entry)?.owner.addresses.durableStreams === null ? "pico" : "durableStreams";
}
