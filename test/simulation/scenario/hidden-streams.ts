/** Tells the streams of groups, queues, subscriptions, compaction, Kafka, the outbox, copies, erasures and notices from those that the model of plain streams follows. */

import { ABORTED_PAGES_PREFIX } from "../../../src/engine/read/aborted-pages.ts";
import { isDropNotice } from "../../../src/metadata/state/dropped-tables.ts";
import { KEPT_STREAM_PREFIX, PRIVATE_STREAM_PREFIX } from "../../../src/metadata/state/entries.ts";
import { isLossNotice } from "../../../src/metadata/state/losses.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import { queueStreamName } from "../../../src/services/queues/definitions/queue-service.ts";
import { STEP_STREAM_PREFIX } from "../../../src/services/queues/definitions/step-stream-names.ts";
import { PACK_STREAM_PREFIX } from "../../../src/services/queues/results/storage/packs/pack-format.ts";
import { PARKED_STREAM_PREFIX } from "../../../src/services/queues/results/storage/packs/parked-format.ts";
import { SUBSCRIPTION_STREAM_PREFIX } from "../../../src/services/subscriptions/subscription-service.ts";
import { COORDINATOR_STREAMS } from "../../../src/services/transactions/coordinator-table.ts";
import { COMPACTED_STREAM } from "../actors/compaction/compacted-stream.ts";
import { KAFKA_STREAM } from "../actors/kafka/kafka-stage.ts";
import { OUTBOX_PREFIX } from "../actors/outbox/outbox-keeper.ts";
import { COPY_PREFIX } from "../checkers/copy-checker.ts";
import { ERASED_PREFIX } from "./erasure-options.ts";
import { JOB_ERASURE_PREFIX } from "./job-erasure-options.ts";
import { OUTPUT_SOURCE } from "./output-options.ts";
import { FAMILY_PREFIX, QUEUE_SOURCE, STEP_QUEUE_PREFIX } from "./queue-options.ts";
import { SLEEPER_FORK_PREFIX } from "./sleeper-options.ts";
import { WAKE_STREAM_PREFIX } from "./subscription-options.ts";

/** These are the pages of aborted offsets, the forks of a queue's source, and the streams of the queues whose jobs have steps or output. */
export function isDeletableHiddenStream(name: string): boolean {
  const prefixes = [
    ABORTED_PAGES_PREFIX,
    SLEEPER_FORK_PREFIX,
    FAMILY_PREFIX,
    JOB_ERASURE_PREFIX,
    OUTPUT_SOURCE,
    STEP_STREAM_PREFIX,
    PACK_STREAM_PREFIX,
    PARKED_STREAM_PREFIX,
    PRIVATE_STREAM_PREFIX,
    KEPT_STREAM_PREFIX,
    queueStreamName(STEP_QUEUE_PREFIX),
    `${QUEUE_SOURCE}-${STEP_QUEUE_PREFIX}`,
  ];
  return prefixes.some((prefix) => name.startsWith(prefix));
}

/** No run deletes such a stream, except for those above, so its name identifies it. */
export function isHiddenStream(name: string): boolean {
  if (isLossNotice(name) || isDropNotice(name) || name.startsWith("kept ")) return true;
  return [
    groupStreamName(""),
    queueStreamName(""),
    QUEUE_SOURCE,
    STEP_STREAM_PREFIX,
    PACK_STREAM_PREFIX,
    PARKED_STREAM_PREFIX,
    PRIVATE_STREAM_PREFIX,
    KEPT_STREAM_PREFIX,
    SUBSCRIPTION_STREAM_PREFIX,
    WAKE_STREAM_PREFIX,
    COMPACTED_STREAM,
    KAFKA_STREAM,
    OUTBOX_PREFIX,
    COPY_PREFIX,
    ERASED_PREFIX,
    ABORTED_PAGES_PREFIX,
    ...COORDINATOR_STREAMS,
  ].some((prefix) => name.startsWith(prefix));
}
