/** Finds the tokens of 0.10.0 and earlier that have lost a stream, a queue or a group, because their prefixes now cover whole segments. */

import { matches, textOf, toTextMatchers } from "../../../domain/auth/matcher.ts";
import { hasExpired, type Scope } from "../../../domain/auth/scope.ts";
import { isSegmentPrefix } from "../../../domain/auth/scope-format.ts";
import { shellQuote } from "../../../lib/shell-quote.ts";
import type { View } from "../../../metadata/state/view.ts";
import { groupOfStream, groupStreamName } from "../../../services/groups/core/group-service.ts";
import { queueOfStream, queueStreamName } from "../../../services/queues/definitions/queue-service.ts";
import { NameCursor } from "../../../services/streams/listing/catalog.ts";
import type { Finding } from "./finding.ts";

/** A queue or group whose name begins with a slash is covered like a stream. Each has a hidden stream. */
const CONSUMER_KINDS = [
  { noun: "queue", streamNameOf: queueStreamName, nameOf: queueOfStream },
  { noun: "group", streamNameOf: groupStreamName, nameOf: groupOfStream },
] as const;

export function checkTokenPrefixes(view: View, nowMs: number): Finding[] {
  const findings: Finding[] = [];
  for (const { id, scope } of view.tokens()) {
    if (scope.hasNarrowedPrefixes !== true || hasExpired(scope, nowMs)) continue;
    for (const prefix of scope.streams.filter(isSegmentPrefix).map(textOf)) {
      const lost = findUncovered(view, scope, prefix);
      if (lost === null) continue;
      const problem = `token ${JSON.stringify(id)} no longer covers ${lost}, because its prefix covers whole segments`;
      const remedy = `if it needs that, replace it with a token for --prefix ${shellQuote(`${prefix}*`)}`;
      findings.push({ level: "warn", what: "tokens", detail: `${problem}; ${remedy}` });
    }
  }
  return findings;
}

/** Describes the first stream, topic, queue or group whose name begins with `text`, and that the scope does not cover. */
function findUncovered(view: View, scope: Scope, text: string): string | null {
  const covered = toTextMatchers(scope.streams);
  const names = new NameCursor(view, [{ prefix: text, isExact: false }], null);
  for (let entry = names.next(); entry !== null; entry = names.next()) {
    if (!matches(covered, entry.name)) return JSON.stringify(entry.name);
  }
  for (const { noun, streamNameOf, nameOf } of CONSUMER_KINDS) {
    const entries = view.listStreams(streamNameOf(text), null, Number.MAX_SAFE_INTEGER);
    const lost = entries.map(({ name }) => nameOf(name)).find((name) => !matches(covered, name));
    if (lost !== undefined) return `the ${noun} ${JSON.stringify(lost)}`;
  }
  return null;
}
