/** What the handlers of the Durable Streams protocol depend on. */
import type { LiveReads } from "../live/live-reads.ts";
import type { ProtocolContext } from "../pipeline/context.ts";

export interface DurableStreamsContext extends ProtocolContext {
  readonly liveReads: LiveReads;
}
