import type { MaybePromise } from "../streams/stream-service.ts";
import type { Exchange } from "./exchange.ts";
import { NO_STORE, picoAnswer, stateHeaders } from "./pico-answer.ts";
import type { PicoContext } from "./pico-context.ts";

export function headOfPico(context: PicoContext, exchange: Exchange, name: string): MaybePromise<Response> {
  const info = context.service.head(name);
  if (info instanceof Promise) return info.then((ready) => picoAnswer(exchange, 200, null, stateHeaders(ready)));
  return picoAnswer(exchange, 200, null, stateHeaders(info));
}

export async function committedHeadOfPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  return picoAnswer(exchange, 200, null, stateHeaders(await context.committed.head(name)));
}

export function deleteFromPico(context: PicoContext, exchange: Exchange, name: string): Promise<Response> {
  return context.service.delete(name).then(() => picoAnswer(exchange, 204, null, { "cache-control": NO_STORE }));
}
