/** The route for messages from other nodes. */
import { KIB } from "../../../lib/units.ts";
import type { StreamProtocol } from "../pipeline/stream-protocol.ts";
import { END_WAITS_HEADER, PEER_PATH, SENDER_HEADER } from "../proxy/peer-client.ts";
import type { Exchange } from "../server/exchange.ts";
import { PeerReplyRoom } from "../server/peer-reply-room.ts";
import { bodyOf, NO_STORE } from "../server/response.ts";
import { type RouteFamily, routeOf } from "./framework/route.ts";

/** What a message may add to the size of the client's request that it carries: a hash per record, and a header per segment. */
const PEER_OVERHEAD_BYTES = 256 * KIB;

const FAMILY = {
  listeners: ["pico", "durableStreams"],
  isInternal: true,
  // For a client, this is a reserved name like any other.
  locate: ({ rawPath, forwarded }: Exchange) => (forwarded === null ? null : { path: rawPath }),
  parameters: {},
} as const;

const peer = routeOf(FAMILY)({
  method: "POST",
  path: PEER_PATH,
  // The origin check has verified the cluster secret, or the request would not count as forwarded.
  permission: "open",
  summary: "Receive a message from another node",
  description: "The body and the response are in the format of the peer channel.",
  responses: {},
  handle: ({ protocol, exchange }) => servePeer(protocol, exchange),
});

export const PEER_ROUTES: RouteFamily = { ...FAMILY, routes: [peer] };

/** The sender of each message that is being served, by the controller that ends its wait. */
const senders = new Map<AbortController, string | undefined>();

function endWaitsOf(senderId: string): void {
  for (const [ended, sender] of senders) if (sender === senderId) ended.abort();
}

/** The message may be a wait, which a stop of either node must end. Bodies, waits and replies count against the usual limits. */
async function servePeer({ context }: StreamProtocol, exchange: Exchange): Promise<Response> {
  const message = await context.bodies.read(exchange, PEER_OVERHEAD_BYTES);
  const ended = new AbortController();
  const senderId = exchange.headers[SENDER_HEADER];
  if (senderId !== undefined && END_WAITS_HEADER in exchange.headers) endWaitsOf(senderId);
  senders.set(ended, senderId);
  const end = () => ended.abort();
  const signals = [exchange.request.signal, context.stopping];
  for (const signal of signals) signal.addEventListener("abort", end, { once: true });
  if (context.stopping.aborted) end();
  try {
    const room = new PeerReplyRoom(context.clock, exchange, ended.signal);
    const reply = await context.peers.serve(message, ended.signal, room);
    room.reserveRegardless(reply.length);
    return new Response(bodyOf(reply), { headers: { "cache-control": NO_STORE } });
  } finally {
    senders.delete(ended);
    for (const signal of signals) signal.removeEventListener("abort", end);
  }
}
