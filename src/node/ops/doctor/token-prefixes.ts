/** Finds the tokens of 0.10.0 and earlier that have lost a stream, because their prefixes now cover whole segments. */

import { matches, textOf, toTextMatchers } from "../../../domain/auth/matcher.ts";
import { hasExpired, type Scope } from "../../../domain/auth/scope.ts";
import { isSegmentPrefix } from "../../../domain/auth/scope-format.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import type { View } from "../../../metadata/state/view.ts";
import { NameCursor } from "../../../services/streams/listing/catalog.ts";
import type { Finding } from "./finding.ts";

export function checkTokenPrefixes(view: View, nowMs: number): Finding[] {
  const findings: Finding[] = [];
  for (const { id, scope } of view.tokens()) {
    if (scope.hasNarrowedPrefixes !== true || hasExpired(scope, nowMs)) continue;
    for (const prefix of scope.streams.filter(isSegmentPrefix).map(textOf)) {
      const lost = findUncovered(view, scope, prefix);
      if (lost === null) continue;
      const problem = `token ${JSON.stringify(id)} no longer covers ${JSON.stringify(lost)}, because its prefix covers whole segments`;
      const remedy = `if it needs that stream, replace it with a token for --prefix ${shellQuote(`${prefix}*`)}`;
      findings.push({ level: "warn", what: "tokens", detail: `${problem}; ${remedy}` });
    }
  }
  return findings;
}

/** Returns the first stream or topic whose name begins with `text`, and that the scope does not cover. */
function findUncovered(view: View, scope: Scope, text: string): string | null {
  const covered = toTextMatchers(scope.streams);
  const names = new NameCursor(view, [{ prefix: text, isExact: false }], null);
  for (let entry = names.next(); entry !== null; entry = names.next()) {
    if (!matches(covered, entry.name)) return entry.name;
  }
  return null;
}
