/** Brings the view up to date before a response that any node gives from its own view. */
import { sameRegistration } from "../../lib/identity/registration.ts";
import type { Metadata } from "./metadata.ts";

/**
 * Resolves once the view has everything that peers have acknowledged, or the database turns out to be unreachable. Returns null if
 * there is no peer, so the view is current already.
 */
export function refreshView(metadata: Pick<Metadata, "view" | "registration" | "catchUp">): Promise<void> | null {
  for (const { name } of metadata.view.unendedRegistrations()) {
    if (!sameRegistration(name, metadata.registration)) return metadata.catchUp().catch(() => {});
  }
  return null;
}
