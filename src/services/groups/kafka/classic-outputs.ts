/**
 * Keeps the outputs of jobs coming for a classic Kafka consumer that subscribes by pattern. Such a consumer matches its pattern against
 * the list of all topics, so the server sees only the names that have matched. Any tool asks for that list too, which therefore has only
 * the outputs that have streams. A group that subscribes to several outputs of one queue is taken to have a pattern for all of them.
 */
import { parseOutputName, prefixOfJobOutput } from "../../../domain/job-output-name.ts";
import type { Coordinator } from "../coordinator/coordinator.ts";

/** Returns the prefixes of the outputs that these groups follow. `followPrefixes` ignores any that is not a queue's. */
export function outputPrefixesOfClassicGroups(coordinators: Iterable<Coordinator>): string[] {
  const followed = new Set<string>();
  for (const { protocol, memberCount, classic } of coordinators) {
    if (protocol !== "classic" || memberCount === 0) continue;
    const outputs = classic
      .subscribedNames()
      .values()
      .filter((name) => parseOutputName(name) !== null);
    for (const [prefix, names] of Map.groupBy(outputs, prefixOfJobOutput)) {
      if (names.length > 1) followed.add(prefix);
    }
  }
  return [...followed];
}
