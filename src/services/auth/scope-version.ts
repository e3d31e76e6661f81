/** Keeps a scope that a node of 0.10.0 would misread out of stored and signed tokens, while such a node may be running. */
import { fitsVersion1, spellOutSegments, type VersionedMembers } from "../../domain/auth/scope-format.ts";
import { requireFeature, supports } from "../../metadata/commands/features.ts";
import type { View } from "../../metadata/state/view.ts";

const SCOPE_VERSION_2 = {
  since: 17,
  label: "a scope with consumerGroups, with operations or plain text in its streams, or with an automatic prefix that lacks its last slash",
};

/** Returns the scope, or one with the same meaning that every node can read. Throws `unavailable` if there is none. */
export function readableByAllNodes<Members extends VersionedMembers & { readonly autoPrefixStreams?: boolean }>(
  view: View,
  scope: Members,
): Members {
  if (supports(view, SCOPE_VERSION_2)) return scope;
  // An automatic prefix must remain the only matcher.
  const spelledOut = scope.autoPrefixStreams === true ? scope : { ...scope, streams: spellOutSegments(scope.streams) };
  if (!fitsVersion1(spelledOut)) requireFeature(view, SCOPE_VERSION_2);
  return spelledOut;
}
