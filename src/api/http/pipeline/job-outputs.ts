/** What requests need to treat the output of a job as a stream: it may not exist until it is named, and not everyone may see its errors. */
import { isJobOutputName } from "../../../domain/job-output-name.ts";
import { pageShownTo } from "../../../services/streams/output-errors.ts";
import type { CommittedService, ReadRequest, StreamService } from "../../../services/streams/stream-service.ts";
import type { Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";

/** Call it once the request is authorized for this name. Returns null if there is nothing to wait for. */
export function revealJobOutput({ queues }: ProtocolContext, { method }: Exchange, name: string): Promise<void> | null {
  return queues.revealOutput(name, method === "GET" || method === "HEAD" ? "read" : "change");
}

/** Returns the context in which to serve a read of the stream. For the output of a job, its pages have only what the client may see. */
export function contextForRead<Context extends ProtocolContext>(context: Context, exchange: Exchange, name: string): Context {
  if (!isJobOutputName(name)) return context;
  // An ETag does not tell whether errors were hidden. After a 304, a shared cache would give one client's page to another.
  Reflect.deleteProperty(exchange.headers, "if-none-match");
  const access = context.queues.authorizedBy(exchange.grant);
  const hiding = <Service extends StreamService | CommittedService>(service: Service): Service => {
    const read = async (request: ReadRequest) => pageShownTo(access, await service.read(request));
    return new Proxy(service, { get: (_, member) => (member === "read" ? read : boundMemberOf(service, member)) });
  };
  return { ...context, service: hiding(context.service), committed: hiding(context.committed) };
}

/** A method that uses private fields cannot be called on a proxy. */
function boundMemberOf(target: object, name: string | symbol): unknown {
  const member: unknown = Reflect.get(target, name);
  return typeof member === "function" ? member.bind(target) : member;
}
