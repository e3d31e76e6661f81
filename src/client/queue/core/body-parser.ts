/** Lets a queue from `defineQueue` parse the bodies that `next` takes. The queue attaches its parser to the job, as in `output-check.ts`. */
import type { QueueMessage } from "./message.ts";

/** Returns what the handler gets for this JSON value. Throws if the value is invalid. */
export type BodyParser = (body: unknown) => unknown;

/** The symbol is in the global registry, because the queue and the worker may come from different copies of the client library. */
const BODY_PARSER = Symbol.for("picomq.bodyParser");

export function setBodyParser(job: QueueMessage, parse: BodyParser): void {
  Object.defineProperty(job, BODY_PARSER, { value: parse, configurable: true });
}

export function bodyParserOf(job: QueueMessage): BodyParser | undefined {
  return Reflect.get(job, BODY_PARSER);
}
