/** Checks what parents got from their children against the stream of finished jobs, once both queues are empty. */
import type { FinishedJob } from "../../../support/finished-jobs-check.ts";
import { CHILD_KINDS, CHILD_QUEUE, type Child, isCancelled, PARENT_QUEUE } from "./family.ts";
import type { FlowEvent } from "./flow.ts";

export function findFamilyProblems(parents: readonly string[], events: readonly FlowEvent[], finished: readonly FinishedJob[]): string[] {
  const endingsIn = (wanted: string) => finished.filter(({ queue, outcome }) => queue === wanted && outcome !== "duplicate");
  const parentEndings = Map.groupBy(endingsIn(PARENT_QUEUE), ({ body }) => body);
  const childEndings = Map.groupBy(endingsIn(CHILD_QUEUE), ({ body }) => `${(body as Child).parent}/${(body as Child).index ?? "endless"}`);
  const seen = Map.groupBy(events, ({ job, name }) => `${job}/${name}`);
  const outcomesOf = (endings: readonly FinishedJob[] = []): string[] => endings.map(({ outcome }) => outcome);
  const problems: string[] = [];
  const compare = (what: string, found: readonly unknown[], expected: unknown): void => {
    if (!Bun.deepEquals(found, [expected])) problems.push(`${what}: expected only ${expected}, but found ${JSON.stringify(found)}`);
  };
  for (const parent of parents) {
    compare(`the endings of ${parent}`, outcomesOf(parentEndings.get(parent)), isCancelled(parent) ? "cancelled" : "succeeded");
    const calls = parentEndings.get(parent)?.[0]?.steps?.filter(({ type }) => type === "call") ?? [];
    const summary = calls.map(({ name, count, children }) => `${name} ${children?.succeeded} of ${count}`).join(", ");
    compare(`the summary of ${parent}`, [summary], "work 2 of 3, linger 0 of 1");
    // A cancel frees the child's id, so a worker that was paused may send it again.
    compare(`the endings of ${parent}/endless`, [...new Set(outcomesOf(childEndings.get(`${parent}/endless`)))], "cancelled");
    for (const [index, kind] of CHILD_KINDS.entries()) {
      const child = `${parent}/${index}`;
      const endings = childEndings.get(child);
      compare(`the endings of ${child}`, outcomesOf(endings), kind === "poison" ? "dead" : "succeeded");
      compare(`the results of ${child}`, [...new Set(seen.get(child)?.map(({ value }) => value))], endings?.[0]?.result ?? null);
    }
  }
  return problems;
}
