/** Follows a topic's latest erasure, which the inspection of any of its segments reports. */
import { INSPECT_EVERY, inspectStream } from "../streams-api.js";
import { activeOf } from "./layout.js";

/** Calls `onErasure` with undefined if there is none, or if the node has not said, as for a token that may not inspect. */
export function watchErasure(topic, signal, onErasure) {
  let pollsToSkip = 0;
  let isInFlight = false;
  topic.listen(async () => {
    if (topic.layout === null || isInFlight) return;
    if (pollsToSkip > 0) {
      pollsToSkip -= 1;
      return;
    }
    pollsToSkip = INSPECT_EVERY - 1;
    isInFlight = true;
    const [segment] = activeOf(topic.layout);
    const [{ value: inspection }] = await Promise.allSettled([inspectStream(topic.name, segment?.id ?? 0, signal)]);
    isInFlight = false;
    if (!signal.aborted) onErasure(inspection?.erasure);
  }, signal);
}
