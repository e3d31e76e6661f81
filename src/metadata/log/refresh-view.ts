/** Brings the view up to date before a response that any node gives from its own view. */
import { sameRegistration } from "../../domain/identity/registration.ts";
import type { Metadata } from "./metadata.ts";

type ViewSource = Pick<Metadata, "view" | "registration" | "catchUp">;

/**
 * Resolves once the view has everything that peers have acknowledged, and rejects with `unavailable` if the log cannot be read. Returns
 * null if there is no peer, so the view is current already. Use it before denying something that a client may have seen on a peer.
 */
export function requireCurrentView(metadata: ViewSource): Promise<void> | null {
  return hasPeers(metadata) ? metadata.catchUp() : null;
}

/** Whether another process may add to the log. */
export function hasPeers(metadata: ViewSource): boolean {
  for (const { name } of metadata.view.unendedRegistrations()) {
    if (!sameRegistration(name, metadata.registration)) return true;
  }
  return false;
}

/** Like `requireCurrentView`, but also resolves if the log cannot be read. */
export function refreshView(metadata: ViewSource): Promise<void> | null {
  return requireCurrentView(metadata)?.catch(() => {}) ?? null;
}
