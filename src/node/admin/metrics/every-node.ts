/** Collects the parts of a report that each node keeps for itself. */
import { sameRegistration } from "../../../domain/identity/registration.ts";
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import type { RouteElsewhere } from "../../../services/ownership/router.ts";
import type { NodeCore } from "../../core/node-core.ts";

/** The other nodes' parts must reach a dashboard before it gives up on the request. */
const REPLY_WAIT_MS = 5000;

export interface NodePart<Part> {
  readonly nodeId: number;
  /** Null if the node did not respond. */
  readonly part: Part | null;
}

export interface PartSources<Part> {
  readonly here: () => Part;
  readonly elsewhere: (to: RouteElsewhere, signal: AbortSignal) => Promise<Part | null>;
}

export function askEveryNode<Part>(
  clock: Clock,
  { metadata, router }: Pick<NodeCore, "metadata" | "router">,
  { here, elsewhere }: PartSources<Part>,
): Promise<NodePart<Part>[]> {
  const asked = Array.from(metadata.view.unendedRegistrations(), async ({ name: node, addresses }) => {
    const { nodeId } = node;
    if (sameRegistration(node, metadata.registration)) return { nodeId, part: here() };
    const address = addresses.pico ?? addresses.durableStreams;
    if (address === null || router.isLost(node)) return { nodeId, part: null };
    const request = new AbortController();
    const reply = elsewhere({ kind: "elsewhere", address, node }, request.signal).catch(() => null);
    if (await settlesWithin(clock, reply, REPLY_WAIT_MS)) return { nodeId, part: await reply };
    request.abort();
    return { nodeId, part: null };
  });
  return Promise.all(asked);
}
