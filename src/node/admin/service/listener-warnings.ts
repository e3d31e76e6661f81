/** What a transfer or a drain says if the nodes have different HTTP listeners. Each function returns null if there is nothing to say. */
import type { RegistrationEntry, StreamEntry } from "../../../metadata/state/entries.ts";
import type { View } from "../../../metadata/state/view.ts";
import { LISTENER_KINDS, type ListenerKind } from "../../../services/ownership/router.ts";

const PROTOCOLS: Readonly<Record<ListenerKind, string>> = { pico: "Pico", durableStreams: "Durable Streams" };

export function transferWarning(view: View, entry: StreamEntry, toNodeId: number): string | null {
  const owner = view.ownerOf(entry)?.owner;
  const target = view.currentRegistration(toNodeId);
  const problem = owner === undefined || target === null ? null : describeMissing(owner, target);
  if (problem === null) return null;
  return `${problem}, so those clients cannot reach the stream there; if it has any, transfer it back`;
}

export function drainWarning(view: View, nodeId: number): string | null {
  const drained = view.currentRegistration(nodeId);
  if (drained?.state !== "live") return null;
  const targets = [...view.unendedRegistrations()].filter(({ state, name }) => state === "live" && view.node(name.nodeId)?.slots !== 0);
  const problems = targets.map((target) => describeMissing(drained, target));
  if (problems.length === 0 || problems.includes(null)) return null;
  return `the streams of node ${nodeId} cannot move, because ${problems.join(", and ")}; start a node with the same listeners`;
}

function describeMissing(from: RegistrationEntry, to: RegistrationEntry): string | null {
  const missing = LISTENER_KINDS.filter((kind) => from.addresses[kind] !== null && to.addresses[kind] === null);
  return missing.length === 0 ? null : `node ${to.name.nodeId} has no ${missing.map((kind) => PROTOCOLS[kind]).join(" or ")} listener`;
}
