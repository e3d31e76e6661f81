/**
 * Takes each part of a request to the owner of its segment, with one message per owner, and serves such messages from other nodes.
 *
 * Both directions carry the sender's position in the command log. If the two nodes disagree about a segment, the one that is behind
 * catches up. So when a part comes back as outdated, this node's view already shows why. A message is never passed on a second time.
 */

import { isPicoError, type PicoError, unavailable } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { errorOfRoute } from "../../ownership/owner-down.ts";
import type { PeerChannel, PeerSender } from "../../ownership/peer-channel.ts";
import type { ReplyRoom } from "../../ownership/reply-room.ts";
import type { ListenerKind, Route, RouteElsewhere, Router } from "../../ownership/router.ts";
import type { SegmentHandlers } from "./local-segments.ts";
import { sizeOf } from "./merge-runs.ts";
import {
  OUTDATED,
  type PartResult,
  type PartResults,
  type SegmentOperation,
  type SegmentPart,
  type SegmentRequests,
  type SegmentValues,
} from "./messages.ts";

export interface DispatcherDeps {
  readonly metadata: Pick<Metadata, "registration" | "view" | "catchUp">;
  readonly router: Router;
  readonly local: SegmentHandlers;
  readonly peers: PeerChannel;
  readonly isInUse: (streamId: number) => boolean;
  /** Aborts when the node stops. */
  readonly stopping: AbortSignal;
}

/** The parts that go the same way, as indexes into the request's. A null route means that the segments are not in the view. */
export interface PartGroup {
  readonly route: Route | null;
  readonly indexes: number[];
}

/** `index` is how far the sender has applied the command log. */
interface PeerRequest<Operation extends SegmentOperation = SegmentOperation> {
  readonly operation: Operation;
  readonly request: SegmentRequests[Operation];
  readonly listener: ListenerKind;
  readonly index: number;
}

export interface PeerReply<Operation extends SegmentOperation = SegmentOperation> {
  readonly results: PartResults<Operation>;
  readonly index: number;
}

export class Dispatcher {
  readonly #sendToPeer: PeerSender<PeerRequest, PeerReply>;

  constructor(private readonly deps: DispatcherDeps) {
    this.#sendToPeer = deps.peers.define("segments", (message: PeerRequest, signal, room) => this.#serve(message, signal, room));
  }

  /** Rejects only for a broken invariant. Parts whose segments are being transferred do not delay the others. */
  async send<Operation extends SegmentOperation>(
    operation: Operation,
    request: SegmentRequests[Operation],
    listener: ListenerKind,
    peerSignal: AbortSignal | null = null,
    signal?: AbortSignal,
  ): Promise<PartResults<Operation>> {
    const { ready, delayed } = this.group(request.parts, listener);
    const [first] = ready;
    // On a single node every request takes this path, which has no results to put back in order.
    if (first?.route?.kind === "here" && first.indexes.length === request.parts.length)
      return await this.deps.local[operation](request, peerSignal ?? signal ?? this.deps.stopping);
    const results: PartResult<SegmentValues[Operation]>[] = [];
    const sendGroup = async (group: PartGroup): Promise<void> => {
      const replies = await this.sendGroup(operation, request, group, listener, peerSignal, signal);
      for (const [at, index] of group.indexes.entries()) results[index] = replies[at] ?? OUTDATED;
    };
    const sent = ready.map(sendGroup);
    if (delayed !== null) sent.push(delayed.then(async (groups) => void (await Promise.all(groups.map(sendGroup)))));
    await Promise.all(sent);
    return results;
  }

  /** `delayed` has the parts whose route is not known yet, and is null if there are none. */
  group(
    parts: readonly SegmentPart[],
    listener: ListenerKind,
  ): { readonly ready: PartGroup[]; readonly delayed: Promise<PartGroup[]> | null } {
    const { metadata, router } = this.deps;
    const ready: RoutedPart[] = [];
    const delayed: Promise<RoutedPart>[] = [];
    for (const [index, { streamId }] of parts.entries()) {
      const entry = metadata.view.streamById(streamId);
      const route = entry === null ? null : router.route(entry.name, listener);
      if (route instanceof Promise) delayed.push(route.then((settled) => ({ index, route: settled })));
      else ready.push({ index, route });
    }
    return { ready: groupByRoute(ready), delayed: delayed.length === 0 ? null : Promise.all(delayed).then(groupByRoute) };
  }

  /**
   * Returns one result per index of the group. `peerSignal` is given if the request came from another node. `signal` cancels a request
   * of this node, and must also abort when the node stops.
   */
  async sendGroup<Operation extends SegmentOperation>(
    operation: Operation,
    whole: SegmentRequests[Operation],
    { route, indexes }: PartGroup,
    listener: ListenerKind,
    peerSignal: AbortSignal | null = null,
    signal?: AbortSignal,
  ): Promise<PartResults<Operation>> {
    const request = indexes.length === whole.parts.length ? whole : { ...whole, parts: indexes.map((index) => whole.parts[index]) };
    if (route?.kind === "here") return this.deps.local[operation](request, peerSignal ?? signal ?? this.deps.stopping);
    if (route?.kind === "unavailable") return failAll(indexes, errorOfRoute(route));
    if (route === null || peerSignal !== null) return indexes.map(() => OUTDATED);
    try {
      return await this.#call(route, { operation, request, listener, index: this.deps.metadata.view.appliedIndex }, signal);
    } catch (error) {
      if (!isPicoError(error)) throw error;
      const isHarmless = error.code === "unknown_outcome" && operation !== "append" && operation !== "change";
      return failAll(indexes, isHarmless ? unavailable(`the response from node ${route.node.nodeId} was lost`, { cause: error }) : error);
    }
  }

  async #call<Operation extends SegmentOperation>(
    route: RouteElsewhere,
    message: PeerRequest<Operation>,
    signal: AbortSignal | undefined,
  ): Promise<PartResults<Operation>> {
    const { metadata } = this.deps;
    const { results, index } = (await this.#sendToPeer(route, message, signal)) as PeerReply<Operation>;
    if (index <= metadata.view.appliedIndex || !results.some((result, at) => this.#isNews(message.request.parts[at], result)))
      return results;
    try {
      await metadata.catchUp();
      return results;
    } catch (error) {
      if (!isPicoError(error)) throw error;
      const failure = unavailable("the topic has changed, and the database is not responding", { cause: error });
      return results.map((result, at) => (this.#isNews(message.request.parts[at], result) ? { kind: "failed", error: failure } : result));
    }
  }

  /** Whether the result may depend on a command that is not in this node's view. */
  #isNews(part: SegmentPart | undefined, result: PartResult<SegmentValues[SegmentOperation]>): boolean {
    if (result.kind !== "done") return result.kind === "outdated";
    const isSealed = result.value !== null && "isSealed" in result.value && result.value.isSealed;
    return isSealed && part !== undefined && this.deps.metadata.view.streamById(part.streamId)?.segment?.seal === null;
  }

  /** Handles a message from another node. Rejects with `unavailable` if it does nothing. */
  async #serve({ operation, request, listener, index }: PeerRequest, signal: AbortSignal, room: ReplyRoom): Promise<PeerReply> {
    const { metadata, isInUse } = this.deps;
    // An empty request asks whether a node runs here (`emptyPeerMessage`), and one that has not registered may still refuse to start.
    if (request.parts.length === 0 && metadata.registration === null) throw unavailable("this node is starting");
    if (index > metadata.view.appliedIndex && !request.parts.every(({ streamId }) => isInUse(streamId))) await metadata.catchUp();
    const results = await (operation === "read"
      ? this.#readForPeer(request as SegmentRequests["read"], listener, signal, room)
      : this.send(operation, request, listener, signal));
    return { results, index: metadata.view.appliedIndex };
  }

  /** Only a read shows how large a page is. One that has no room is dropped during the wait, and read again once its size is reserved. */
  async #readForPeer(
    request: SegmentRequests["read"],
    listener: ListenerKind,
    signal: AbortSignal,
    room: ReplyRoom,
  ): Promise<PartResults<"read">> {
    const fitted = { ...request, ...room.fitPage(request) };
    const read = (): Promise<PartResults<"read">> => this.send("read", fitted, listener, signal);
    // No variable of this function may refer to the dropped page.
    const first = await read().then((results) => {
      const bytes = pageBytesOf(results);
      return { bytes, results: room.tryReserve(bytes) ? results : null };
    });
    if (first.results !== null) return first.results;
    await room.reserve(first.bytes);
    return read();
  }
}

export function keepsMoving(name: string): PicoError {
  return unavailable(`a segment of topic ${name} is moving to another node`);
}

function pageBytesOf(results: PartResults<"read">): number {
  let bytes = 0;
  for (const result of results) {
    if (result.kind === "done") for (const record of result.value.records) bytes += sizeOf(record);
  }
  return bytes;
}

interface RoutedPart {
  readonly index: number;
  readonly route: Route | null;
}

function groupByRoute(parts: readonly RoutedPart[]): PartGroup[] {
  const groups = new Map<string | number | null, PartGroup>();
  for (const { index, route } of parts) {
    const key = groupKeyOf(route);
    const group = groups.get(key);
    if (group === undefined) groups.set(key, { route, indexes: [index] });
    else group.indexes.push(index);
  }
  return [...groups.values()];
}

function groupKeyOf(route: Route | null): string | number | null {
  if (route?.kind === "elsewhere") return route.node.nodeId;
  // Each lost owner has its own error, which says what a held request waits for.
  if (route?.kind === "unavailable" && route.lostNode !== undefined) return `lost ${route.lostNode.nodeId}`;
  return route?.kind ?? null;
}

function failAll(indexes: readonly number[], error: PicoError): PartResult<never>[] {
  return indexes.map(() => ({ kind: "failed", error }));
}
