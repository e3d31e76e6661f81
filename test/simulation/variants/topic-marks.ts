/** Variants in which a split or merge breaks exactly-once appends. */

import { TailFold } from "../../../src/engine/records/tail-fold.ts";
import type { ProducerStamp, TailState } from "../../../src/engine/records/tail-state.ts";
import { PicoError } from "../../../src/lib/errors.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { Dispatcher } from "../../../src/services/topics/segments/dispatcher.ts";
import { TopicAppender } from "../../../src/services/topics/service/appender.ts";
import { patchMethod } from "./patch-method.ts";

type Producers = TailState["producers"];

/** Children start with no producers. */
export function inheritNoMarks(core: NodeCore): void {
  changeInheritance(core, () => new Map());
}

/** A child takes each producer's highest mark as written in its whole range. */
export function mergeMarksByMaximum(core: NodeCore): void {
  changeInheritance(core, (producers) => new Map(producers.entries().map(([id, { writtenRanges: _, ...state }]) => [id, state])));
}

/** Changes the producers in a child's first state, which is the only one that has producers before its first change. */
function changeInheritance({ engine }: NodeCore, change: (producers: Producers) => Producers): void {
  const changed = (tail: TailState): TailState => (tail.changeNumber === 0 ? { ...tail, producers: change(tail.producers) } : tail);
  const [openLog, append] = [engine.openLog.bind(engine), engine.append.bind(engine)];
  engine.openLog = (streamId, tail) => openLog(streamId, changed(tail));
  engine.append = (log, tail, entry, completion) => {
    const isInherited = tail.changeNumber === 0 && tail.producers.size > 0;
    append(log, isInherited ? new TailFold(changed(tail.state())) : tail, entry, completion);
  };
}

/**
 * Routes only the records that were turned away again, and reports the failure of other parts afterwards. The child of a merge
 * then has the request as written in its whole range, and takes the retry of the failed part for a duplicate.
 */
export function rerouteOnlyTurnedAway(): () => void {
  const failed = new WeakSet<ProducerStamp>();
  const stored = { kind: "duplicate", startOffset: null, nextOffset: 0, timestampMs: null, isClosed: false, producerSeq: null };
  const undo = [
    patchMethod(
      TopicAppender.prototype,
      "assign",
      (assign) =>
        function (this: TopicAppender, topic, partitionCount, hashes, returned) {
          return assign.call(this, topic, partitionCount, hashes, returned, false);
        },
    ),
    patchMethod(
      Dispatcher.prototype,
      "send",
      (send) =>
        async function (this: Dispatcher, operation, request, listener, peerSignal = null) {
          const results = await send.call(this, operation, request, listener, peerSignal);
          const producer = "producer" in request && peerSignal === null ? request.producer : null;
          const has = (kind: string) => results.some((result) => result.kind === kind);
          if (producer === null || !has("outdated") || !has("failed")) return results as never;
          failed.add(producer);
          return results.map((result) => (result.kind === "failed" ? { kind: "done", value: stored } : result)) as never;
        },
    ),
    patchMethod(
      TopicAppender.prototype,
      "append",
      (append) =>
        async function (this: TopicAppender, request) {
          const producer = request.producer === null ? null : { ...request.producer };
          const result = await append.call(this, { ...request, producer });
          if (producer !== null && failed.has(producer)) throw new PicoError("unknown_outcome", "a part of the request failed");
          return result;
        },
    ),
  ];
  return () => {
    for (const restore of undo) restore();
  };
}
