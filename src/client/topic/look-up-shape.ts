/** Finds out whether a name is a stream or a topic, with any token that may read it or append to it. */
import type { CallOptions } from "../core/options.ts";
import { ifDenied } from "../http/denied.ts";
import type { TopicHandle } from "./handle.ts";
import { shapeOf, type TopicShape } from "./settings.ts";

/** Prefers HEAD, which is smaller than the layout. Throws `not_found`. */
export function lookUpShape(topic: TopicHandle, options: CallOptions = {}): Promise<TopicShape> {
  return ifDenied(topic.head(options), async () => {
    const { kind, segments, minSegments, maxSegments } = await topic.describe({ ...options, activeOnly: true });
    if (kind === "elastic") return shapeOf(null, minSegments, maxSegments);
    return shapeOf(kind === "stream" ? 1 : segments.length, null, null);
  });
}
