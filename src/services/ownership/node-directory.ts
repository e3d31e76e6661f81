/** Names the live nodes to clients, so that a client can go on at another node once its own is gone. */

import { createHash } from "node:crypto";
import { formatRegistration, sameRegistration } from "../../domain/identity/registration.ts";
import { OWNER_SILENCE_MS } from "../../domain/limits.ts";
import type { Metadata } from "../../metadata/log/metadata.ts";
import { type EventSource, onOwnershipEvent } from "../../metadata/log/ownership-events.ts";
import type { RegistrationEntry } from "../../metadata/state/entries.ts";
import { lastRestore } from "../../metadata/state/restores.ts";
import { NO_NODES, type NodeList, type NodeStatus } from "../../wire/node-list.ts";
import type { ListenerKind, RoutingMode } from "./router.ts";

/** Keeps the list well within the 4 KiB that proxies allow for the headers of a response. */
export const LISTED_NODES_MAX = 8;

const CLUSTER_DIGITS = 16;
const VERSION_DIGITS = 8;

export interface NodeDirectoryDeps {
  readonly metadata: EventSource & Pick<Metadata, "viewAgeMs">;
  readonly clusterIdentity: string;
  readonly mode: RoutingMode;
}

interface Members {
  readonly version: string;
  /** In the order of their ids, starting at this node. So in a large cluster, each node lists different ones. */
  readonly nodes: readonly RegistrationEntry[];
}

export class NodeDirectory {
  /** A restored copy has the identity of its original, but must not serve the original's clients. */
  readonly cluster: string;
  readonly #deps: NodeDirectoryDeps;
  /** Null if it is outdated. */
  #members: Members | null = null;

  constructor(deps: NodeDirectoryDeps) {
    this.#deps = deps;
    const restore = lastRestore(deps.metadata.view);
    const copy = restore === null ? [] : [formatRegistration(restore.name), restore.registeredAtMs];
    this.cluster = digestOf([deps.clusterIdentity, ...copy], CLUSTER_DIGITS);
    onOwnershipEvent(deps.metadata, ({ type }) => {
      if (type === "nodes_changed") this.#members = null;
    });
  }

  get status(): NodeStatus {
    const isIsolated = this.#deps.metadata.viewAgeMs >= OWNER_SILENCE_MS;
    return { cluster: this.cluster, version: this.#currentMembers().version, isIsolated };
  }

  /**
   * Returns the list for a client that has `knownVersion`, or null if it needs none. A list without another node is of no use, except to
   * replace an older one.
   */
  listFor(listener: ListenerKind, knownVersion: string): NodeList | null {
    const { version, nodes } = this.#currentMembers();
    if (knownVersion === version || (knownVersion === NO_NODES && nodes.length < 2)) return null;
    const urls = new Set(nodes.flatMap(({ addresses }) => addresses[listener] ?? []));
    const failoverTimeoutMs = Math.max(0, ...nodes.map((node) => node.failoverTimeoutMs));
    return { cluster: this.cluster, version, failoverTimeoutMs, urls: [...urls].slice(0, LISTED_NODES_MAX) };
  }

  #currentMembers(): Members {
    this.#members ??= this.#readMembers();
    return this.#members;
  }

  #readMembers(): Members {
    const { metadata, mode } = this.#deps;
    // Without redirects, clients may be able to reach only a load balancer.
    const registrations = mode === "redirect" ? [...metadata.view.unendedRegistrations()] : [];
    const live = registrations.filter(({ state }) => state === "live").sort((left, right) => left.name.nodeId - right.name.nodeId);
    const version = digestOf([this.cluster, ...live.map(({ name }) => formatRegistration(name))], VERSION_DIGITS);
    const ownIndex = live.findIndex(({ name }) => sameRegistration(name, metadata.registration));
    return { version, nodes: [...live.slice(ownIndex), ...live.slice(0, ownIndex)] };
  }
}

function digestOf(parts: readonly (string | number)[], digits: number): string {
  return createHash("sha256").update(parts.join(" ")).digest("hex").slice(0, digits);
}
