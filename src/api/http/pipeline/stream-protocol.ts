/** What the code that both protocols share, such as topics and the table of routes, needs to know about one of them. */
import type { ListenerKind } from "../../../services/ownership/router.ts";
import type { DURABLE_STREAMS_HEADERS, PICO_HEADERS } from "../../../wire/header-names.ts";
import type { LiveReads } from "../live/live-reads.ts";
import type { Exchange, ResponseHeaders } from "../server/exchange.ts";
import type { Body } from "../server/response.ts";
import type { ProtocolContext } from "./context.ts";
import type { OwnerRouting } from "./owner-routing.ts";

export interface StreamProtocol {
  readonly context: ProtocolContext & { readonly liveReads: LiveReads };
  readonly listener: ListenerKind;
  readonly names: typeof PICO_HEADERS | typeof DURABLE_STREAMS_HEADERS;
  readonly routing: OwnerRouting;
  /** Forwards in any routing mode. @default `routing` */
  readonly tokenRouting?: OwnerRouting;
  /** Builds a response with the protocol's common headers. */
  respond(exchange: Exchange, status: number, body: Body, head: ResponseHeaders): Response;
  redirect(exchange: Exchange, location: string): Response;
  /** The `Location` of a new topic. */
  locationOf(exchange: Exchange, name: string): string;
}
