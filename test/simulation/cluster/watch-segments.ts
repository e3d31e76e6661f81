/**
 * Reports what a node does as the owner of topic segments. Clients reach a segment through any node, so their responses do not
 * show which node served it.
 */

import { PackedRecords } from "../../../src/engine/records/packed-records.ts";
import type { MaybePromise } from "../../../src/lib/async/maybe-promise.ts";
import type { NodeCore } from "../../../src/node/core/node-core.ts";
import type { StreamInfo } from "../../../src/services/streams/stream-service.ts";
import type { OwnershipChecker } from "../checkers/ownership-checker.ts";
import type { TopicModel } from "../model/topics/topic-model.ts";
import type { NodeEnvironment } from "./build-node.ts";

export interface SegmentObservers {
  readonly model: TopicModel;
  readonly ownership: OwnershipChecker;
}

export function watchSegments({ streams, metadata }: NodeCore, { world, process }: NodeEnvironment, observers: SegmentObservers): void {
  const { model, ownership } = observers;
  /** Passes the result through unchanged, so that the node takes the same steps as without the observer. */
  const observe = <T>(result: MaybePromise<T>, note: (value: T, arrivedMs: number) => void): void => {
    const arrivedMs = world.nowMs;
    const onValue = (value: T) => (process.isDead ? undefined : note(value, arrivedMs));
    world.spawn(Promise.resolve(result).then(onValue, () => {}));
  };
  const noteServed = (what: string, { streamId }: Pick<StreamInfo, "streamId">, arrivedMs: number): void => {
    const segment = model.history.segment(streamId);
    const by = metadata.registration;
    if (segment !== null && !segment.isRemoved && by !== null) ownership.noteStream(streamId, { by, what, name: segment.label, arrivedMs });
  };
  const [append, read, head] = [streams.append.bind(streams), streams.read.bind(streams), streams.head.bind(streams)];
  streams.append = (request) => {
    const { name, records, routed } = request;
    const appended = append(request);
    observe(appended, (result, arrivedMs) => {
      const streamId = routed?.streamId ?? metadata.view.streamByName(name)?.streamId ?? metadata.view.topics.byName(name)?.topicId;
      const segment = streamId === undefined ? null : model.history.segment(streamId);
      if (segment === null || records instanceof PackedRecords) return;
      noteServed("append", segment, arrivedMs);
      model.sawStored(segment, records, result, arrivedMs);
    });
    return appended;
  };
  streams.read = (request) => {
    const page = read(request);
    observe(page, ({ info }, arrivedMs) => noteServed("read", info, arrivedMs));
    return page;
  };
  streams.head = (name) => {
    const found = head(name);
    observe(found, (info, arrivedMs) => noteServed("head", info, arrivedMs));
    return found;
  };
}
