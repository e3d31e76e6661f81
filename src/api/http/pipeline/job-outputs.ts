/** Lets a request find the output of a job by the name of its stream, which may not exist until then. */
import type { Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";

/** Call it once the request is authorized for this name. Returns null if there is nothing to wait for. */
export function revealJobOutput({ queues }: ProtocolContext, { method }: Exchange, name: string): Promise<void> | null {
  return queues.revealOutput(name, method === "GET" || method === "HEAD" ? "read" : "change");
}
