/**
 * Completes a producer's stamp with what only the stream's owner knows: whether the node has the memory for additional slots, and the keys
 * that an elastic segment should remember. The WAL entry stores both, so that a replay on any node arrives at the same producers.
 */
import { needsAdditionalRow } from "../../../engine/records/kafka-producers.ts";
import { joinKeyHashes, type KeyHashes } from "../../../engine/records/producer-keys.ts";
import { isLastingId } from "../../../engine/records/producer-slots.ts";
import { unavailable } from "../../../lib/errors.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { View } from "../../../metadata/state/view.ts";
import type { AppendRequest } from "../stream-service.ts";
import { describeFullStream } from "./full-stream.ts";
import type { ProducerMemory } from "./producer-memory.ts";
import type { StreamSession } from "./session.ts";

export interface AdmissionDeps {
  readonly metadata: Pick<Metadata, "view" | "databaseNowMs">;
  readonly producers: ProducerMemory;
}

/** Returns the request to append. Throws `unavailable` for a new Kafka producer without room, because Kafka's clients retry that. */
export function admitProducer({ metadata, producers }: AdmissionDeps, session: StreamSession, request: AppendRequest): AppendRequest {
  const { tail } = session;
  const { producer, kafka } = request;
  const needsRow = kafka !== undefined && needsAdditionalRow(tail.kafkaProducers, kafka.stamp.producerId, metadata.databaseNowMs());
  if (needsRow && !producers.hasRoom(session)) {
    throw unavailable(describeFullStream(session), { details: { subcode: "overloaded" } });
  }
  if (producer === null) return request;
  const addsSlots = tail.needsAdditionalSlots(producer.producerId) && producers.hasRoom(session);
  const keyHashes = keyHashesOf(metadata.view, session, request);
  if (!addsSlots && keyHashes === undefined) return request;
  const isGapless = keyHashes !== undefined && request.routed?.isGapless === true;
  return {
    ...request,
    producer: { ...producer, ...(addsSlots && { addsSlots }), ...(keyHashes && { keyHashes }), ...(isGapless && { isGapless }) },
  };
}

/** Every descendant inherits the ids of senders and of the server, which are few, and are looked up without a key. */
function keyHashesOf(view: View, { entry: { segment }, tail }: StreamSession, { producer, routed }: AppendRequest): KeyHashes {
  if (producer === null || routed === undefined || segment === undefined) return undefined;
  if (producer.isSender === true || isLastingId(producer.producerId)) return undefined;
  const known = tail.producer(producer.producerId);
  if (known !== undefined && known.keyHashes === undefined) return undefined;
  const isElastic = (view.topics.byId(segment.topicId)?.scaling ?? null) !== null;
  return isElastic ? joinKeyHashes([], routed.hashes) : undefined;
}
