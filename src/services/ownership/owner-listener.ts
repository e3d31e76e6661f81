/** Chooses the listener on which a stream's owner gets messages from other nodes, because a node need not have both. */
import type { View } from "../../metadata/state/view.ts";
import type { ListenerKind } from "./router.ts";

export function listenerOf(view: View, streamId: number): ListenerKind {
  const entry = view.streamById(streamId);
  return entry !== null && view.ownerOf(entry)?.owner.addresses.pico === null ? "durableStreams" : "pico";
}
