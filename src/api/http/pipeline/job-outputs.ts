/** What requests need to treat the output of a job as a stream: it may not exist until it is named. */
import type { Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";

/** Call it once the request is authorized for this name. Returns null if there is nothing to wait for. */
export function revealJobOutput({ queues }: ProtocolContext, { method }: Exchange, name: string): Promise<void> | null {
  return queues.revealOutput(name, method === "GET" || method === "HEAD" ? "read" : "change");
}
