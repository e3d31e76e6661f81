/**
 * Deliberately broken nodes that test the checkers: some seed must catch each one. A variant substitutes a component, or
 * patches a method while it is installed. The server has no code for variants.
 */

import { MERGE_SETTINGS } from "../../../src/engine/merging/settings.ts";
import { NO_DISK_FAULTS } from "../backends/disk-fault-profile.ts";
import { NO_FAULTS } from "../backends/fault-profile.ts";
import type { NodeFactory } from "../cluster/cluster.ts";
import { composeNodeFactory } from "../cluster/compose-node.ts";
import { type ClusterOptions, drawClusterOptions, NODES_MAX } from "../scenario/cluster-options.ts";
import { withCompaction } from "../scenario/compaction-options.ts";
import { ERASED_SOURCE, ERASED_STREAM, ERASED_TOPIC, type ErasureOptions, withErasures } from "../scenario/erasure-options.ts";
import { type FileOptions, withFiles } from "../scenario/file-options.ts";
import { type GroupOptions, withGroups } from "../scenario/group-options.ts";
import { type JobErasureOptions, type QueueLayout, withJobErasures } from "../scenario/job-erasure-options.ts";
import { drawOptions, type SimulationOptions } from "../scenario/options.ts";
import { type OutputOptions, withOutputs } from "../scenario/output-options.ts";
import { withPayloads } from "../scenario/payload-options.ts";
import { type QueueOptions, withQueues } from "../scenario/queue-options.ts";
import { type SleeperOptions, withSleepers } from "../scenario/sleeper-options.ts";
import { type SubscriptionOptions, withSubscriptions } from "../scenario/subscription-options.ts";
import { TOPIC_PREFIX, type TopicOptions, withTopics } from "../scenario/topic-options.ts";
import { withTransactions } from "../scenario/transaction-scenario.ts";
import { AcknowledgeBeforeDurable } from "./acknowledge-before-durable.ts";
import { AcknowledgeOutOfOrder } from "./acknowledge-out-of-order.ts";
import { acquireBeforeEnd } from "./acquire-before-end.ts";
import { commitAnywhere } from "./commit-anywhere.ts";
import { keepOldValues } from "./compaction-faults.ts";
import { deleteBeforeMarker } from "./delete-before-marker.ts";
import { deleteOnAbsence, trackNode } from "./delete-on-absence.ts";
import {
  eraseCopiesByKey,
  keepCopies,
  keepReadAhead,
  keepRecycledWalFiles,
  keepStrayTableFiles,
  keepTemporaryFiles,
} from "./erasure-faults.ts";
import { cancelFirstChild, forgetCalls, repeatEndings, skipGate, trimBeforeEnding } from "./family-faults.ts";
import { fenceWhileDeaf } from "./fence-while-deaf.ts";
import { writeBeforePlan } from "./file-before-plan.ts";
import { forgetSessionsBeforeUpload } from "./forget-sessions-before-upload.ts";
import { acknowledgeCommitEarly, assignAfterOneParent, forgetAssignment, freeRevokedUnits } from "./group-faults.ts";
import { acceptAnyFirstSequence, reportEveryGap } from "./kafka-faults.ts";
import { forgetDeferredJobs, forgetKeyPauses, forgetKeyWindows, leaveKeysClosed, shortenKeyPauses } from "./key-faults.ts";
import { serveParentDuringReshape, treatTimeoutAsRejection } from "./late-is-refused.ts";
import { trustOldHeartbeats } from "./long-trust.ts";
import { dropTailStates, dropUnexported, dropWhatForksNeed, noteMerging } from "./merge-drops.ts";
import { NoWalFence } from "./no-wal-fence.ts";
import { OtherBytesOnRetry } from "./other-bytes-on-retry.ts";
import {
  dropReceivedResults,
  removeBeforeSpill,
  shareRetention,
  skipRenewals,
  spillWithoutMarker,
  storeNoParkedRows,
  storeNoPreviousPack,
  storeNoSequence,
  trimUsedPacks,
} from "./output-faults.ts";
import { appendAfterClose, sweepWithoutForks } from "./payload-faults.ts";
import {
  countEarlyJobsAtOnce,
  deliverEarlyJobAtOnce,
  forgetRequestIds,
  hideFailedReceipts,
  ignoreReaders,
  loseWake,
  releaseLaterLeases,
  repeatDeadLetters,
  respondBeforeDurable,
  reversePriorities,
  skipFailedMessage,
} from "./queue-faults.ts";
import { removeBeforeApplied } from "./remove-before-applied.ts";
import { runUncommittedReruns, skipCopyOfSteps } from "./rerun-faults.ts";
import { trimOneMore, trimUnderOldLimits } from "./retention-trims.ts";
import { acknowledgeEntryEarly, declineStoredEntry } from "./shared-append-faults.ts";
import { confirmAckEarly, lookUpTailsOnce, showWakeEarly } from "./subscription-faults.ts";
import { chooseTailStateByCommitOrder } from "./tail-state-by-commit-order.ts";
import { dropReferenceFlag, shortenKeptRuns, thinOnlyOnce, thinPastGroup, thinPastOtherQueue } from "./thinning-faults.ts";
import { TombstoneLeaves } from "./tombstone-leaves.ts";
import { inheritNoMarks, mergeMarksByMaximum, rerouteOnlyTurnedAway } from "./topic-marks.ts";
import { readBeforeGrandparent, readBeforeSecondParent } from "./topic-read-order.ts";
import { acceptLateEnd, commitAbortedOffsets, forgetPendingOffsets, loseAborts, showAborted, tearCommits } from "./transaction-faults.ts";
import { uploadNoPrefix } from "./upload-no-prefix.ts";

export interface Variant {
  readonly name: string;
  /** What is wrong with it. */
  readonly fault: string;
  readonly factory: NodeFactory;
  /**
   * Set if the fault only shows with several nodes. Holds options shared by all seeds, which make the fault's conditions
   * common. If omitted, the variant runs on one node.
   */
  readonly cluster?: ClusterConditions;
  /** Set if the fault only shows with topics. Holds the options of the topics that all seeds share. */
  readonly topics?: Partial<TopicOptions>;
  /** The same for consumer groups, which need `topics` too. */
  readonly groups?: Partial<GroupOptions>;
  /** The same for subscriptions. */
  readonly subscriptions?: Partial<SubscriptionOptions>;
  /** Set if the fault only shows with a queue. Holds its options that all seeds share. */
  readonly queues?: Partial<QueueOptions>;
  /** The same for jobs that sleep for weeks. */
  readonly sleepers?: Partial<SleeperOptions>;
  /** The same for the outputs of jobs. */
  readonly outputs?: Partial<OutputOptions>;
  readonly hasPayloads?: boolean;
  readonly hasKafka?: boolean;
  readonly hasTransactions?: boolean;
  readonly hasCompaction?: boolean;
  /** Set if the fault only shows when files are exported. Holds the options of the export that all seeds share. */
  readonly files?: Partial<FileOptions>;
  /** Set if the fault only shows in an erasure. Holds the options of the erasures, and of the run, that all seeds share. */
  readonly erasures?: { readonly erasures: Partial<ErasureOptions>; readonly options: Partial<SimulationOptions> };
  /** Set if the fault only shows in what an erasure does to the copies of jobs. Holds the queues that all seeds have. */
  readonly jobErasures?: Partial<QueueLayout>;
  /** Patches the classes in this process. Returns a function that undoes the patch. */
  readonly install: () => () => void;
}

/** Options of a cluster run that are fixed instead of drawn from the seed. */
export interface ClusterConditions {
  readonly options?: Partial<SimulationOptions>;
  readonly cluster?: Partial<ClusterOptions>;
}

const nothing = () => () => {};

/** WALs that other nodes can take over, with a short failover timeout. */
const PEER_RECOVERIES: Partial<ClusterOptions> = {
  walKinds: Array.from({ length: NODES_MAX }, () => "object" as const),
  database: "postgres",
  failoverTimeoutMs: 2000,
  wantsFastFailover: [],
};

/** Nodes recover their peers' WALs in small batches, and crash or pause while doing so. */
const INTERRUPTED_RECOVERIES: ClusterConditions = {
  options: {
    thinkMs: 50,
    crashEveryMs: 3000,
    pauseEveryMs: null,
    segmentBytes: 500,
    uploadIntervalMs: 60_000,
    uploadBytes: 200_000,
    uploadSegments: 1000,
    store: { ...NO_FAULTS, delayMs: 20 },
    database: NO_FAULTS,
    merging: { ...MERGE_SETTINGS, depthMax: 2, intervalMs: 200 },
  },
  cluster: { ...PEER_RECOVERIES, recoveryBatchBytes: [300, 4000, 300, 4000, 300], strikeRecoveryChance: 1, neverRestartChance: 0 },
};

/** Many small segments are in flight concurrently, and some are lost as their nodes crash. */
const LOST_SEGMENTS: ClusterConditions = {
  options: {
    crashEveryMs: 2000,
    pauseEveryMs: null,
    thinkMs: 20,
    segmentBytes: 500,
    store: { ...NO_FAULTS, delayMs: 20, loseRequestChance: 0.04, timeoutMs: 3000 },
  },
  cluster: PEER_RECOVERIES,
};

/** Nodes that are cut off from the database keep serving their streams while the others consider them dead. */
const PARTITIONS: ClusterConditions = {
  options: { appenders: 5, thinkMs: 50, crashEveryMs: 20_000, pauseEveryMs: null, databaseOutageEveryMs: null },
  cluster: { ...PEER_RECOVERIES, partitionEveryMs: 1000, databaseRestartEveryMs: null },
};

/** The same with fast failover and hints that often lie, so that a node is replaced soon after it is cut off. */
const WRONG_FENCES: ClusterConditions = {
  options: {
    ...PARTITIONS.options,
    streamCount: 3,
    readers: 8,
    operations: 6000,
    ttlChance: 0,
    settling: "never",
    storeOutageEveryMs: null,
    store: NO_FAULTS,
    database: NO_FAULTS,
  },
  cluster: {
    ...PARTITIONS.cluster,
    startCount: 3,
    lateRestartChance: 0,
    neverRestartChance: 0,
    failoverTimeoutMs: 5000,
    wantsFastFailover: Array.from({ length: NODES_MAX }, () => true),
    hintLieChance: 0.5,
  },
};

/** Only the queues of the orders and the returns, which share their streams. */
const SHARED_COPIES: QueueLayout = { hasSecondQueue: false, hasFork: false, hasChildren: false, letters: "shared", finished: "shared" };

const QUICK_JOB_ERASURES: Partial<JobErasureOptions> = {
  keyCount: 6,
  phaseMs: 40_000,
  eraseEveryMs: 40_000,
  backupEveryMs: null,
  refusalEveryMs: null,
};

/** A short run in which nothing holds an erasure up. */
const QUICK_ERASURES: Partial<ErasureOptions> = {
  eraseEveryMs: 10_000,
  phaseMs: 30_000,
  hasPayloads: false,
  awaitsLateCreates: false,
  backupEveryMs: null,
  refusalEveryMs: null,
  strikeChance: 0,
};

/** A node that keeps running, so that it keeps its caches and its WAL files. */
const CALM: Partial<SimulationOptions> = {
  crashesMin: 0,
  crashEveryMs: 100_000,
  pauseEveryMs: null,
  stopEveryMs: null,
  storeOutageEveryMs: null,
  databaseOutageEveryMs: null,
  fillEveryMs: null,
  store: NO_FAULTS,
  database: NO_FAULTS,
  disk: NO_DISK_FAULTS,
};

/** One elastic topic that keeps its records and is reshaped all the time. */
const RESHAPES: Partial<TopicOptions> = {
  plans: [
    {
      name: `${TOPIC_PREFIX}0`,
      shape: { minSegments: 1, maxSegments: 3 },
      policy: null,
      retention: null,
      isTrimmed: false,
      isDeletable: false,
    },
  ],
  keyCount: 20,
  producers: 5,
  thinkMs: 200,
  reshapeEveryMs: 300,
};

/** The same, with segments on several nodes and a network that loses parts of requests for long enough that they are merged meanwhile. */
const LOST_PARTS: Partial<TopicOptions> = {
  ...RESHAPES,
  keyCount: 100,
  producers: 20,
  readers: 0,
  reshapeEveryMs: 100,
  moveEveryMs: 100,
  partitionEveryMs: null,
  peers: { ...NO_FAULTS, delayMs: 400, loseRequestChance: 0.4, timeoutMs: 500 },
};

/** Readers that often cannot reach one of the owners. Records are merged by timestamp, so otherwise they tend to be in order anyway. */
const UNREACHABLE_OWNERS: Partial<TopicOptions> = {
  ...RESHAPES,
  producers: 2,
  readers: 6,
  reshapeEveryMs: 50,
  moveEveryMs: 20,
  partitionEveryMs: null,
  peers: { ...NO_FAULTS, rejectChance: 0.5 },
};

/** Nodes that rarely fail, and whose plain streams are almost idle. */
const STABLE_NODES: ClusterConditions = {
  options: {
    nodeCount: 3,
    thinkMs: 10_000,
    ttlChance: 0,
    retentionChance: 0,
    settling: "never",
    crashesMin: 0,
    crashEveryMs: 60_000,
    pauseEveryMs: null,
    storeOutageEveryMs: null,
    databaseOutageEveryMs: null,
    fillEveryMs: null,
    store: NO_FAULTS,
    database: NO_FAULTS,
  },
  cluster: { ...PEER_RECOVERIES, startCount: 3, partitionEveryMs: null, crashTogetherEveryMs: null, resizeEveryMs: null },
};

/** Nodes that often crash before they have retried a lost write to their WAL. */
/** A window outlasts a restart, and the senders are faster than the rate. */
const THROTTLED_KEYS: Partial<QueueOptions> = {
  senders: 1,
  thinkMs: 100,
  settings: {
    leaseMs: 5000,
    attemptsMax: null,
    backoffMs: 100,
    backoffMaxMs: 5000,
    ordered: false,
    keyRateMax: 2,
    keyRatePeriodMs: 15_000,
  },
};

const LOST_WRITES: ClusterConditions = {
  options: {
    ...STABLE_NODES.options,
    crashEveryMs: 1000,
    crashesMin: 20,
    store: { ...NO_FAULTS, delayMs: 20, loseRequestChance: 0.1, timeoutMs: 1000 },
  },
  cluster: { ...STABLE_NODES.cluster, neverRestartChance: 0, lateRestartChance: 0 },
};

/** Many streams that are rarely appended to, on nodes that crash. An append that a node has not reported is often a stream's last. */
const UNREPORTED_APPENDS: ClusterConditions = {
  options: {
    ...STABLE_NODES.options,
    streamCount: 15,
    appenders: 8,
    producers: 0,
    readers: 0,
    liveReaders: 0,
    thinkMs: 300,
    operations: 0,
    keepsPace: true,
    crashEveryMs: 20_000,
    crashesMin: 1,
    stopEveryMs: null,
  },
  cluster: { ...STABLE_NODES.cluster, moveEveryMs: null, neverRestartChance: 0, lateRestartChance: 0 },
};

/** Subscriptions that follow every stream, and whose workers respond immediately. */
const PROMPT_WORKERS: Partial<SubscriptionOptions> = {
  types: ["webhook", "pull-wake", "webhook", "pull-wake"],
  patterns: ["**"],
  thinkMs: 20,
  stallChance: 0,
  workerNameBytes: 1,
  moveEveryMs: null,
  webhooks: NO_FAULTS,
};

/** One group whose members learn of changes immediately and never fail. */
const PROMPT_MEMBERS: Partial<GroupOptions> = {
  groupCount: 1,
  consumers: 3,
  incrementalChance: 1,
  sessionTimeoutMs: 10_000,
  rebalanceTimeoutMs: 10_000,
  thinkMs: 50,
  crashChance: 0,
  stallChance: 0,
  metadataBytes: 0,
};

export const VARIANTS: readonly Variant[] = [
  {
    name: "acknowledge-before-durable",
    fault: "an append is acknowledged when its segment write starts, before it is durable",
    factory: composeNodeFactory({ wal: (wal) => new AcknowledgeBeforeDurable(wal) }),
    install: nothing,
  },
  {
    name: "shared-entry-before-durable",
    fault: "an entry of a shared append is acknowledged before it is durable",
    factory: composeNodeFactory(),
    install: acknowledgeEntryEarly,
  },
  {
    name: "stored-entry-declined",
    fault: "an entry of a shared append is stored, but reported as declined",
    factory: composeNodeFactory(),
    install: declineStoredEntry,
  },
  {
    name: "session-dropped-before-upload",
    fault: "an idle session and its tail state are dropped before the tail state is uploaded",
    factory: composeNodeFactory(),
    install: forgetSessionsBeforeUpload,
  },
  {
    name: "tail-state-by-commit-order",
    fault: "the tail state is taken from the object committed first, not by highest change number",
    factory: composeNodeFactory(),
    install: chooseTailStateByCommitOrder,
  },
  {
    name: "upload-no-prefix",
    fault: "an upload omits the first segment of the range that it commits",
    factory: composeNodeFactory(),
    install: uploadNoPrefix,
  },
  {
    name: "merge-drops-tail-states",
    fault: "merging keeps the records of streams but drops their tail states",
    factory: composeNodeFactory(),
    install: dropTailStates,
  },
  {
    name: "merge-drops-what-forks-need",
    fault: "merging drops trimmed records that forks still read",
    factory: composeNodeFactory({ core: noteMerging }),
    install: dropWhatForksNeed,
  },
  {
    name: "removal-before-mirror",
    fault: "objects are deleted before the mirror holds the command that allows it",
    factory: composeNodeFactory({
      core: ({ mirror }) => {
        const real = mirror?.cover.bind(mirror);
        // Startup still waits for the mirror. Only the later calls, from the delete guard, skip the wait.
        let isStarted = false;
        if (mirror !== null && real !== undefined)
          mirror.cover = async (index) => {
            if (isStarted) return true;
            isStarted = await real(index);
            return isStarted;
          };
      },
    }),
    install: nothing,
  },
  {
    name: "other-bytes-on-retry",
    fault: "a segment write is retried with different bytes: its header is rebuilt",
    factory: composeNodeFactory({ wal: (wal) => new OtherBytesOnRetry(wal) }),
    install: nothing,
  },
  {
    name: "remove-before-applied",
    fault: "a destroyed object is deleted before every live node has applied its destruction",
    factory: composeNodeFactory(),
    install: removeBeforeApplied,
  },
  {
    name: "delete-on-absence",
    fault: "objects are deleted because the metadata does not list them as live, not because it lists them as destroyed",
    factory: composeNodeFactory({ core: trackNode }),
    install: deleteOnAbsence,
  },
  {
    name: "delete-before-marker",
    fault: "segments and objects are deleted before the store holds a marker of the command that allows it",
    factory: composeNodeFactory(),
    install: deleteBeforeMarker,
  },
  {
    name: "retention-trims-one-more",
    fault: "a retention trim also removes the first record inside the limits",
    factory: composeNodeFactory({ core: trimOneMore }),
    install: nothing,
  },
  {
    name: "retention-trims-under-old-limits",
    fault: "a retention trim takes effect although the limits changed while it was in flight",
    factory: composeNodeFactory({ core: trimUnderOldLimits }),
    cluster: { options: { retentionChance: 1, thinkMs: 100, database: { ...NO_FAULTS, delayMs: 100 } } },
    install: nothing,
  },
  {
    name: "no-wal-fence",
    fault: "no tombstone is stored in a fenced node's WAL, so the node can keep writing to it",
    factory: composeNodeFactory({ wal: (wal) => new NoWalFence(wal) }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "tombstone-leaves",
    fault: "the tombstone of a WAL is deleted once its registration has ended",
    factory: composeNodeFactory({ wal: (wal) => new TombstoneLeaves(wal) }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "acquire-before-end",
    fault: "a stream is acquired before its owner's registration has ended",
    factory: composeNodeFactory(),
    cluster: PARTITIONS,
    install: acquireBeforeEnd,
  },
  {
    name: "fast-failover-trusts-old-heartbeats",
    fault: "a node with fast failover trusts a heartbeat for 4 s",
    factory: composeNodeFactory({ core: trustOldHeartbeats }),
    cluster: WRONG_FENCES,
    install: nothing,
  },
  {
    name: "late-is-refused",
    fault: "a node keeps serving a stream when its release times out, as if the release had been rejected",
    factory: composeNodeFactory({ core: treatTimeoutAsRejection }),
    cluster: PARTITIONS,
    install: nothing,
  },
  {
    name: "fence-while-deaf",
    fault: "a node fences its peers for heartbeats that were missed during a database outage",
    factory: composeNodeFactory({ core: fenceWhileDeaf }),
    cluster: { options: { databaseOutageEveryMs: 5000 }, cluster: PEER_RECOVERIES },
    install: nothing,
  },
  {
    name: "commit-anywhere",
    fault: "an upload is committed although another commit already covers part of its WAL range",
    factory: composeNodeFactory({ core: commitAnywhere }),
    cluster: INTERRUPTED_RECOVERIES,
    install: nothing,
  },
  {
    name: "acknowledge-out-of-order",
    fault: "a WAL segment counts as durable before its own write completes, once a later one is",
    factory: composeNodeFactory({ wal: (wal) => new AcknowledgeOutOfOrder(wal) }),
    cluster: LOST_SEGMENTS,
    install: nothing,
  },
  {
    name: "marks-not-inherited",
    fault: "the children of a split or merge know nothing about their parents' producers",
    factory: composeNodeFactory({ core: inheritNoMarks }),
    topics: RESHAPES,
    install: nothing,
  },
  {
    name: "marks-merged-by-maximum",
    fault: "after a merge, a request that one parent had written counts as written in both",
    factory: composeNodeFactory({ core: mergeMarksByMaximum }),
    cluster: STABLE_NODES,
    topics: LOST_PARTS,
    install: nothing,
  },
  {
    name: "only-turned-away-part-rerouted",
    fault: "a segment gets only the records that its parent turned away, not all of the request's in its range",
    factory: composeNodeFactory(),
    cluster: STABLE_NODES,
    topics: LOST_PARTS,
    install: rerouteOnlyTurnedAway,
  },
  {
    name: "child-read-before-second-parent",
    fault: "the child of a merge is read once its first parent is finished",
    factory: composeNodeFactory(),
    cluster: STABLE_NODES,
    topics: UNREACHABLE_OWNERS,
    install: readBeforeSecondParent,
  },
  {
    name: "child-read-before-grandparent",
    fault: "the child of an empty segment is read before that segment's parents are finished",
    factory: composeNodeFactory(),
    cluster: STABLE_NODES,
    topics: UNREACHABLE_OWNERS,
    install: readBeforeGrandparent,
  },
  {
    name: "parent-served-during-reshape",
    fault: "a node keeps serving the parents when their reshape times out, as if it had been rejected",
    factory: composeNodeFactory({ core: serveParentDuringReshape }),
    cluster: {
      ...STABLE_NODES,
      options: { ...STABLE_NODES.options, database: { ...NO_FAULTS, delayMs: 100 } },
    },
    topics: RESHAPES,
    install: nothing,
  },
  {
    name: "child-assigned-after-one-parent",
    fault: "the child of a merge is assigned to a member once its first parent is finished",
    factory: composeNodeFactory(),
    topics: RESHAPES,
    groups: PROMPT_MEMBERS,
    install: assignAfterOneParent,
  },
  {
    name: "commit-acknowledged-before-durable",
    fault: "a group's commit is acknowledged when its write starts, before it is durable",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    topics: { ...RESHAPES, readers: 0, thinkMs: 50, reshapeEveryMs: 2000 },
    groups: PROMPT_MEMBERS,
    install: acknowledgeCommitEarly,
  },
  {
    name: "assignment-forgotten-in-move",
    fault: "a group's new coordinator does not know which units the members hold",
    factory: composeNodeFactory(),
    cluster: STABLE_NODES,
    topics: { ...RESHAPES, readers: 0 },
    groups: { ...PROMPT_MEMBERS, leaveChance: 0.1, moveEveryMs: 300 },
    install: forgetAssignment,
  },
  {
    name: "no-tail-lookup-after-gap",
    fault: "a subscription does not look up its tails after a gap in a feed or the end of a node",
    factory: composeNodeFactory(),
    cluster: UNREPORTED_APPENDS,
    topics: {
      ...RESHAPES,
      producers: 0,
      appenders: 0,
      readers: 0,
      thinkMs: 2000,
      reshapeEveryMs: 10_000,
      moveEveryMs: null,
      partitionEveryMs: null,
      peers: { ...NO_FAULTS, delayMs: 700 },
    },
    subscriptions: PROMPT_WORKERS,
    install: lookUpTailsOnce,
  },
  {
    name: "wake-shown-before-durable",
    fault: "a wake is handed to a worker when its write starts, before it is durable",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    topics: { ...RESHAPES, readers: 0, thinkMs: 50, reshapeEveryMs: 2000 },
    subscriptions: PROMPT_WORKERS,
    install: showWakeEarly,
  },
  {
    name: "ack-confirmed-before-durable",
    fault: "a worker's ack is confirmed when its write starts, before it is durable",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    topics: { ...RESHAPES, readers: 0, thinkMs: 50, reshapeEveryMs: 2000 },
    subscriptions: { ...PROMPT_WORKERS, types: ["pull-wake", "pull-wake", "pull-wake"] },
    install: confirmAckEarly,
  },
  {
    name: "queue-responds-before-durable",
    fault: "a queue delivers and confirms when its write starts, before it is durable",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    queues: { thinkMs: 50 },
    install: respondBeforeDurable,
  },
  {
    name: "early-job-delivered-at-once",
    fault: "a job that shares its write with its lease is delivered before that write is durable",
    factory: composeNodeFactory(),
    queues: { senders: 1, workers: 3 },
    install: deliverEarlyJobAtOnce,
  },
  {
    name: "early-job-counted-at-once",
    fault: "a worker of many queues is told of a job before its record is durable",
    factory: composeNodeFactory(),
    queues: { thinkMs: 50, sideQueues: 1 },
    install: countEarlyJobsAtOnce,
  },
  {
    name: "dead-letter-repeated",
    fault: "a dead letter is appended again if the outcome of its append is unknown",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    queues: { thinkMs: 50, failChance: 0.8 },
    install: repeatDeadLetters,
  },
  {
    name: "retry-overtaken",
    fault: "the later messages of a key overtake one that waits for a retry",
    factory: composeNodeFactory(),
    queues: { failChance: 0.4, settings: { leaseMs: 5000, attemptsMax: null, backoffMs: 2000, backoffMaxMs: 5000, ordered: true } },
    install: skipFailedMessage,
  },
  {
    name: "priorities-reversed",
    fault: "a fair queue delivers the least urgent job of a key first",
    factory: composeNodeFactory(),
    queues: { fairness: "on", senders: 3, workers: 1, sideQueues: 1 },
    install: reversePriorities,
  },
  {
    name: "key-windows-forgotten",
    fault: "a queue that is loaded again forgets the recent deliveries of its keys",
    factory: composeNodeFactory(),
    queues: THROTTLED_KEYS,
    install: forgetKeyWindows,
  },
  {
    name: "key-pauses-forgotten",
    fault: "a queue that is loaded again forgets which keys are paused",
    factory: composeNodeFactory(),
    queues: { fairness: "on", senders: 1, pausesKeys: true },
    install: forgetKeyPauses,
  },
  {
    name: "key-pause-shortened",
    fault: "a pause of a key replaces a longer one",
    factory: composeNodeFactory(),
    queues: { fairness: "on", senders: 1, pausesKeys: true },
    install: shortenKeyPauses,
  },
  {
    name: "key-stays-closed",
    fault: "the jobs of a key stay blocked when its window has room again",
    factory: composeNodeFactory(),
    queues: THROTTLED_KEYS,
    install: leaveKeysClosed,
  },
  {
    name: "deferred-jobs-forgotten",
    fault: "a queue that is loaded again forgets the jobs far back in a key's backlog",
    factory: composeNodeFactory(),
    queues: THROTTLED_KEYS,
    install: forgetDeferredJobs,
  },
  {
    name: "failed-receipts-hidden",
    fault: "a shared receive confirms the outcomes of a queue that it could not reach",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    queues: { sideQueues: 3, thinkMs: 50 },
    install: hideFailedReceipts,
  },
  {
    name: "request-ids-forgotten",
    fault: "a queue that is loaded again cannot give back the jobs of a lost response",
    factory: composeNodeFactory(),
    queues: { settings: { leaseMs: 30_000, attemptsMax: 3, backoffMs: 100, backoffMaxMs: 1000, ordered: false } },
    install: forgetRequestIds,
  },
  {
    name: "later-lease-given-back",
    fault: "a lost request releases its jobs although other workers have them by now",
    factory: composeNodeFactory(),
    queues: { workers: 3, thinkMs: 1000, settings: { leaseMs: 1000, attemptsMax: null, backoffMs: 0, backoffMaxMs: 0, ordered: false } },
    install: releaseLaterLeases,
  },
  {
    name: "queue-trims-past-group",
    fault: "a queue trims records that a group has not read",
    factory: composeNodeFactory(),
    queues: { hasGroup: true, thinkMs: 500, failChance: 0, delayChance: 0, crashChance: 0, stallChance: 0 },
    install: ignoreReaders,
  },
  {
    name: "thinning-ignores-queue",
    fault: "thinning removes jobs that only another queue needs",
    factory: composeNodeFactory(),
    sleepers: { latecomers: ["second"], secondTrims: false },
    install: thinPastOtherQueue,
  },
  {
    name: "thinning-ignores-group",
    fault: "thinning removes records that a group has not read",
    factory: composeNodeFactory(),
    sleepers: { latecomers: ["group"] },
    install: thinPastGroup,
  },
  {
    name: "thinning-short-runs",
    fault: "thinning removes the last of several consecutive sleepers",
    factory: composeNodeFactory(),
    sleepers: { latecomers: [], sleepChance: 0.1 },
    install: shortenKeptRuns,
  },
  {
    name: "thinning-hides-payloads",
    fault: "the batches of a thinned base do not show that they refer to payloads",
    factory: composeNodeFactory(),
    sleepers: { latecomers: [], hasPayloads: true },
    install: dropReferenceFlag,
  },
  {
    name: "thinning-only-once",
    fault: "a source that has been thinned keeps all later finished jobs",
    factory: composeNodeFactory(),
    sleepers: { latecomers: [], hasShortRequests: false },
    install: thinOnlyOnce,
  },
  {
    name: "wake-lost",
    fault: "a job goes to sleep although its signal has come during the lease",
    factory: composeNodeFactory(),
    queues: { thinkMs: 200 },
    install: loseWake,
  },
  {
    name: "ending-repeated",
    fault: "a finished job is appended again if the outcome of its append is unknown",
    factory: composeNodeFactory(),
    cluster: LOST_WRITES,
    queues: { hasChildren: true, thinkMs: 100 },
    install: repeatEndings,
  },
  {
    name: "trim-before-ending",
    fault: "a job is trimmed from its source before its ending is appended",
    factory: composeNodeFactory(),
    queues: { hasChildren: true, thinkMs: 100, hastensUpkeep: true },
    install: trimBeforeEnding,
  },
  {
    name: "calls-forgotten",
    fault: "a new coordinator does not follow the calls of sleeping parents",
    factory: composeNodeFactory(),
    queues: { hasChildren: true, thinkMs: 100 },
    install: forgetCalls,
  },
  {
    name: "child-outlives-parent",
    fault: "only the first child of a call is cancelled with its parent",
    factory: composeNodeFactory(),
    queues: { hasChildren: true, thinkMs: 100 },
    install: cancelFirstChild,
  },
  {
    name: "children-do-not-ask",
    fault: "a queue leases children without asking whether their parents have been cancelled",
    factory: composeNodeFactory(),
    queues: { hasChildren: true, thinkMs: 100 },
    install: skipGate,
  },
  {
    name: "half-made-rerun-runs",
    fault: "a queue delivers the replacement of a dead job although its rerun has not been committed",
    factory: composeNodeFactory(),
    queues: { failChance: 0.4, thinkMs: 100 },
    install: runUncommittedReruns,
  },
  {
    name: "rerun-keeps-nothing",
    fault: "a rerun does not copy the kept steps",
    factory: composeNodeFactory(),
    queues: { failChance: 0.4, thinkMs: 100 },
    install: skipCopyOfSteps,
  },
  {
    name: "sweep-ignores-fork",
    fault: "a sweep deletes the payloads that only a fork still refers to",
    factory: composeNodeFactory({ core: sweepWithoutForks }),
    hasPayloads: true,
    install: nothing,
  },
  {
    name: "append-after-period-closed",
    fault: "a reference is appended after its period was closed",
    factory: composeNodeFactory({ core: appendAfterClose }),
    hasPayloads: true,
    install: nothing,
  },
  {
    name: "kafka-any-first-sequence",
    fault: "a Kafka producer's second batch is written although its first was rejected",
    factory: composeNodeFactory({ core: acceptAnyFirstSequence }),
    hasKafka: true,
    install: nothing,
  },
  {
    name: "kafka-gap-after-rejection",
    fault: "a Kafka producer's batch is reported as out of order although the previous one is still to be retried",
    factory: composeNodeFactory({ core: reportEveryGap }),
    hasKafka: true,
    install: nothing,
  },
  {
    name: "revoked-partition-freed",
    fault: "a Kafka member gets a partition before the previous holder has given it up",
    factory: composeNodeFactory(),
    hasKafka: true,
    install: freeRevokedUnits,
  },
  {
    name: "spill-without-marker",
    fault: "nothing hides the packed copy of a spilled output, so it comes back after a delete",
    factory: composeNodeFactory(),
    outputs: { followChance: 0.5 },
    install: spillWithoutMarker,
  },
  {
    name: "remove-before-spill",
    fault: "inline records are removed before their stream exists, so a crash loses them",
    factory: composeNodeFactory(),
    outputs: { strikeChance: 0.5 },
    install: removeBeforeSpill,
  },
  {
    name: "sequence-not-stored",
    fault: "the queue's record lacks the sequence of the last report, so a repeat after a crash is stored twice",
    factory: composeNodeFactory(),
    outputs: { followChance: 0 },
    install: storeNoSequence,
  },
  {
    name: "ack-without-result",
    fault: "a receive acknowledges a job, and drops the result that came with it",
    factory: composeNodeFactory(),
    outputs: { followChance: 0 },
    install: dropReceivedResults,
  },
  {
    name: "pack-without-previous",
    fault: "a stored pack does not point to the previous one, so older results are lost",
    factory: composeNodeFactory(),
    outputs: {},
    install: storeNoPreviousPack,
  },
  {
    name: "parking-not-stored",
    fault: "the queue's record does not say where records are parked, so a crash loses them",
    factory: composeNodeFactory(),
    outputs: { hastensParking: true },
    install: storeNoParkedRows,
  },
  {
    name: "trim-of-used-packs",
    fault: "a trim removes packs in which records are still parked",
    factory: composeNodeFactory(),
    outputs: { hastensParking: true, hastensUpkeep: true },
    install: trimUsedPacks,
  },
  {
    name: "read-renews-nothing",
    fault: "a read does not restart the TTL of a packed output",
    factory: composeNodeFactory(),
    outputs: {},
    install: skipRenewals,
  },
  {
    name: "packs-share-retention",
    fault: "packs expire after the shortest TTL, whatever their outputs began with",
    factory: composeNodeFactory(),
    outputs: {},
    install: shareRetention,
  },
  {
    name: "aborted-records-shown",
    fault: "a committed read returns the records of aborted transactions",
    factory: composeNodeFactory(),
    hasTransactions: true,
    install: showAborted,
  },
  {
    name: "torn-commit",
    fault: "some streams of a committed transaction abort it",
    factory: composeNodeFactory({ core: tearCommits }),
    hasTransactions: true,
    install: nothing,
  },
  {
    name: "hanging-transaction",
    fault: "the marker of an abort is acknowledged but not stored, so readers are stuck",
    factory: composeNodeFactory({ core: loseAborts }),
    hasTransactions: true,
    install: nothing,
  },
  {
    name: "aborted-offsets-committed",
    fault: "a group commits the offsets of an aborted transaction",
    factory: composeNodeFactory({ core: commitAbortedOffsets }),
    hasTransactions: true,
    install: nothing,
  },
  {
    name: "pending-offsets-lost",
    fault: "a group forgets the offsets of open transactions when its coordinator changes, so only their records are committed",
    factory: composeNodeFactory(),
    hasTransactions: true,
    install: forgetPendingOffsets,
  },
  {
    name: "late-end-accepted",
    fault: "a delayed EndTxn of version 1 ends the producer's next transaction",
    factory: composeNodeFactory(),
    hasTransactions: true,
    install: acceptLateEnd,
  },
  {
    name: "cleaner-keeps-old-values",
    fault: "a pass keeps the superseded records of the old base, so a deleted key returns when its tombstone expires",
    factory: composeNodeFactory(),
    hasCompaction: true,
    install: keepOldValues,
  },
  {
    name: "file-before-plan",
    fault: "a file is written before its plan is recorded",
    factory: composeNodeFactory(),
    files: { tableChance: 0, offChance: 0, fileBytes: 30_000, store: { ...NO_FAULTS, loseResponseChance: 0.3, timeoutMs: 2000 } },
    install: writeBeforePlan,
  },
  {
    name: "retention-drops-unexported",
    fault: "uploads and merging drop trimmed records that are not in a file yet",
    factory: composeNodeFactory({ core: noteMerging }),
    files: { tableChance: 0, offChance: 0, store: { ...NO_FAULTS, rejectChance: 0.9 } },
    install: dropUnexported,
  },
  {
    name: "erasure-keeps-read-ahead",
    fault: "a queue delivers an erased job that it had read ahead",
    factory: composeNodeFactory(),
    erasures: { erasures: { ...QUICK_ERASURES, names: [ERASED_SOURCE], thinkMs: 300 }, options: CALM },
    install: keepReadAhead,
  },
  {
    name: "erasure-keeps-copies",
    fault: "the dead letters and the finished jobs of an erased job stay in their streams",
    factory: composeNodeFactory(),
    jobErasures: SHARED_COPIES,
    install: keepCopies,
  },
  {
    name: "erasure-of-copies-by-key",
    fault: "a shared stream loses the key's records of other sources and of later jobs",
    factory: composeNodeFactory(),
    jobErasures: SHARED_COPIES,
    install: eraseCopiesByKey,
  },
  {
    name: "erasure-keeps-recycled-wal",
    fault: "the local WAL reuses files that have erased records",
    factory: composeNodeFactory(),
    erasures: { erasures: { ...QUICK_ERASURES, names: [ERASED_STREAM] }, options: { ...CALM, walKind: "local" } },
    install: keepRecycledWalFiles,
  },
  {
    name: "erasure-keeps-stray-files",
    fault: "a table keeps the files that no snapshot names",
    factory: composeNodeFactory(),
    erasures: {
      erasures: { ...QUICK_ERASURES, names: [ERASED_TOPIC], shape: { partitions: 2 }, keyCount: 4, strikeChance: 0.3 },
      options: CALM,
    },
    files: { fileBytes: 10_000, store: NO_FAULTS },
    install: keepStrayTableFiles,
  },
  {
    name: "erasure-keeps-temporary-files",
    fault: "the temporary files that crashes have left are not removed",
    factory: composeNodeFactory(),
    erasures: {
      erasures: { ...QUICK_ERASURES, names: [ERASED_STREAM], keyCount: 2, thinkMs: 200 },
      options: {
        ...CALM,
        walKind: "object",
        hasTemporaryFiles: true,
        crashesMin: 10,
        crashEveryMs: 500,
        store: { ...NO_FAULTS, delayMs: 30 },
      },
    },
    install: keepTemporaryFiles,
  },
];

/** Draws the options of a run that should catch `variant`. */
export function drawVariantOptions(variant: Variant, seed: string, fixed: Partial<SimulationOptions> = {}): SimulationOptions {
  const { cluster, topics, groups, subscriptions } = variant;
  const options =
    cluster === undefined ? drawOptions(seed, fixed) : drawClusterOptions(seed, { ...cluster.options, ...fixed }, cluster.cluster);
  if (variant.erasures !== undefined)
    return { ...withErasures(options, variant.erasures.erasures, variant.files), ...variant.erasures.options };
  if (variant.jobErasures !== undefined) return { ...withJobErasures(options, QUICK_JOB_ERASURES, variant.jobErasures), ...CALM };
  if (variant.queues !== undefined)
    return withQueues(options, { hasGroup: false, sideQueues: 0, fairness: "off", pausesKeys: false, ...variant.queues });
  if (variant.sleepers !== undefined) return withSleepers(options, variant.sleepers);
  if (variant.outputs !== undefined) return withOutputs(options, variant.outputs);
  if (variant.hasPayloads === true) return withPayloads(options);
  if (variant.hasCompaction === true) return withCompaction(options);
  if (variant.hasTransactions === true) return withTransactions(options);
  if (variant.hasKafka === true) return { ...options, hasKafka: true };
  if (variant.files !== undefined) return withFiles(options, variant.files);
  if (topics === undefined) return options;
  if (subscriptions !== undefined) return withSubscriptions(withTopics(options, topics), subscriptions);
  return groups === undefined ? withTopics(options, topics) : withGroups(withTopics(options, topics), groups);
}

/** Throws if there is no variant with that name. */
export function findVariant(name: string): Variant {
  const variant = VARIANTS.find((candidate) => candidate.name === name);
  if (variant === undefined) {
    throw new Error(`unknown variant ${JSON.stringify(name)}; expected one of ${VARIANTS.map((known) => known.name).join(", ")}`);
  }
  return variant;
}
