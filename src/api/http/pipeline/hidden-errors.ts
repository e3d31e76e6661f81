/** Gives a read a context whose pages lack the workers' errors that its client may not see. */
import type { MaybePromise } from "../../../lib/async/maybe-promise.ts";
import { hidesEndedJobErrors, withoutEndedJobErrors } from "../../../services/streams/ended-job-errors.ts";
import { pageShownTo } from "../../../services/streams/output-errors.ts";
import type { ReadPage, ReadRequest } from "../../../services/streams/stream-service.ts";
import type { TopicReadRequest } from "../../../services/topics/topic-service.ts";
import { parseStreamName } from "../../../wire/stream-name.ts";
import { absoluteName, type Exchange } from "../server/exchange.ts";
import type { ProtocolContext } from "./context.ts";

/** For a read of a plain stream, or of one segment. */
export function contextForRead<Context extends ProtocolContext>(context: Context, exchange: Exchange, name: string): Context {
  if (context.queues.outputs.isOutput(name)) {
    // An ETag does not tell whether errors were hidden. After a 304, a shared cache would give one client's page to another.
    Reflect.deleteProperty(exchange.headers, "if-none-match");
    const access = context.queues.authorizedBy(exchange.grant);
    return showing(context, (page) => pageShownTo(access, page));
  }
  if (exchange.grant === null) return context;
  const requestedName = exchange.topicId === null ? name : absoluteName(exchange, parseStreamName(exchange.rawPath));
  return hidesEndedJobErrors(exchange.grant, requestedName) ? showing(context, (page) => withoutEndedJobErrors.page(page)) : context;
}

/** For a read of a whole topic. */
export function contextForTopicRead<Context extends ProtocolContext>(context: Context, { grant }: Exchange, name: string): Context {
  if (!hidesEndedJobErrors(grant, name)) return context;
  const read = async (request: TopicReadRequest) => withoutEndedJobErrors.topicPage(await context.topics.read(request));
  return { ...context, topics: withRead(context.topics, read) };
}

function showing<Context extends ProtocolContext>(context: Context, show: (page: ReadPage) => MaybePromise<ReadPage>): Context {
  const wrap = <Service extends { read(request: ReadRequest): MaybePromise<ReadPage> }>(service: Service): Service =>
    withRead(service, (request: ReadRequest) => {
      const page = service.read(request);
      return page instanceof Promise ? page.then(show) : show(page);
    });
  return { ...context, service: wrap(context.service), committed: wrap(context.committed) };
}

/** Returns the service with another method `read`. The others are bound, because one that uses private fields cannot be called on a proxy. */
function withRead<Service extends object>(service: Service, read: unknown): Service {
  return new Proxy(service, {
    get(_, name) {
      if (name === "read") return read;
      const member: unknown = Reflect.get(service, name);
      return typeof member === "function" ? member.bind(service) : member;
    },
  });
}
