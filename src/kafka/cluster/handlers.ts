/** The APIs that describe the cluster and administer its topics. */
import type { Handlers, KafkaContext } from "../handler.ts";
import { metadataHandler } from "./metadata.ts";

export function clusterHandlers(context: KafkaContext): Handlers {
  return { Metadata: metadataHandler(context) };
}
