/** Collects the producers of `pico import` from the owners of a stream, or of a topic's active segments, which inherit their parents'. */

import type { ImportProducer } from "../../../domain/import-producer.ts";
import type { Clock } from "../../../lib/clock.ts";
import type { View } from "../../../metadata/state/view.ts";
import { Reroutes } from "../../ownership/reroutes.ts";
import type { ListenerKind } from "../../ownership/router.ts";
import { requireTopic } from "../find-topic.ts";
import { type Dispatcher, keepsMoving } from "../segments/dispatcher.ts";

export interface ImportProducersDeps {
  readonly clock: Clock;
  readonly view: View;
  readonly dispatcher: Dispatcher;
}

export async function findImportProducers(
  { clock, view, dispatcher }: ImportProducersDeps,
  name: string,
  listener: ListenerKind,
): Promise<ImportProducer[]> {
  for (const reroutes = new Reroutes(clock); ; ) {
    const stream = view.streamByName(name);
    const parts = (stream === null ? view.topics.activeOf(requireTopic(view, name)) : [stream]).map(({ streamId }) => ({ streamId }));
    const results = await dispatcher.send("locate", { parts, sinceMs: null, listsImports: true }, listener);
    for (const result of results) if (result.kind === "failed") throw result.error;
    // A sealed segment is about to get successors, and so is a stream that has just become a topic. Any other stream is merely closed.
    const isStream = stream !== null && view.streamByName(name)?.streamId === stream.streamId;
    const lists = results.flatMap((result) =>
      result.kind === "done" && (isStream || !result.value.isSealed) ? [result.value.imports] : [],
    );
    if (lists.length === parts.length) {
      const byProgress = lists.flatMap((list) => list ?? []).sort((left, right) => left.lastSeq - right.lastSeq);
      return [...new Map(byProgress.map((producer) => [producer.id, producer])).values()];
    }
    if (!(await reroutes.next())) throw keepsMoving(name);
  }
}
