/** Lets a new client begin where another with the same URLs was served last, instead of at a node that is known to be lost. */

import type { NodeList } from "../../wire/node-list.ts";
import type { ClientClock, Fetch } from "../core/environment.ts";

const SERVERS_MAX = 100;

export interface LastUse {
  readonly address: string;
  readonly list: NodeList | null;
  /** The URLs of that list and of earlier ones, newest first. */
  readonly onceListed: readonly string[];
  readonly heardMs: number;
  /** `heardMs` means nothing on another clock. */
  readonly clock: ClientClock;
}

/** Another `fetch` may reach other servers at the same URLs. */
const usesByFetch = new WeakMap<Fetch, Map<string, LastUse>>();

/** Returns the last uses through this `fetch`, by the URLs that were given. */
export function lastUsesOf(fetch: Fetch): Map<string, LastUse> {
  const uses = usesByFetch.get(fetch) ?? new Map<string, LastUse>();
  if (uses.size > SERVERS_MAX) uses.clear();
  usesByFetch.set(fetch, uses);
  return uses;
}
