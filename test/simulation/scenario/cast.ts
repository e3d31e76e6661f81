/** Creates the stream plans and the actors of a run from its options. */

import { Appender } from "../actors/appender.ts";
import { ClockStepper } from "../actors/clock-stepper.ts";
import { Crasher } from "../actors/crasher.ts";
import { Creator } from "../actors/creator.ts";
import { DatabaseRestarter } from "../actors/database-restarter.ts";
import { Deleter } from "../actors/deleter.ts";
import { Filler } from "../actors/filler.ts";
import { Forker } from "../actors/forker.ts";
import { Joiner } from "../actors/joiner.ts";
import { JointCrasher } from "../actors/joint-crasher.ts";
import { LiveReader } from "../actors/live-reader.ts";
import { Mover } from "../actors/mover.ts";
import { Partitioner } from "../actors/partitioner.ts";
import { type PauseRange, Pauser } from "../actors/pauser.ts";
import { Producer } from "../actors/producer.ts";
import { Reader } from "../actors/reader.ts";
import { RecoveryStriker } from "../actors/recovery-striker.ts";
import { Remover } from "../actors/remover.ts";
import { Resizer } from "../actors/resizer.ts";
import { drawRetention, Retainer } from "../actors/retainer.ts";
import { ScrubStarter } from "../actors/scrubber.ts";
import { ServiceOutage } from "../actors/service-outage.ts";
import { SpaceTaker } from "../actors/space-taker.ts";
import { Stopper } from "../actors/stopper.ts";
import { Toucher } from "../actors/toucher.ts";
import { Trimmer } from "../actors/trimmer.ts";
import type { LogChecker } from "../checkers/log-checker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor, Stage, StreamPlan } from "../clients/stage.ts";
import type { Cluster } from "../cluster/cluster.ts";
import type { Prng } from "../world/prng.ts";
import type { ClusterOptions } from "./cluster-options.ts";
import type { SimulationOptions } from "./options.ts";

/** The range of pause durations in single-node runs. */
const PAUSE_MS: PauseRange = [10, 20_000];

export function drawPlans(options: SimulationOptions, prng: Prng): readonly StreamPlan[] {
  const plans: StreamPlan[] = [];
  for (let i = 0; i < options.streamCount; i++) {
    plans.push({
      name: prng.chance(0.2) ? `/dir/stréam-${i}` : `/stream-${i}`,
      contentType: prng.pick(["application/json", "text/plain; charset=utf-8", "application/octet-stream"]),
      ttlSeconds: prng.chance(options.ttlChance) ? BigInt(prng.between(2, 60)) : null,
      isDeletable: prng.chance(0.4),
      isClosable: prng.chance(0.4),
      sourceName: null,
    });
  }
  for (let i = 0; i < options.forkCount; i++) {
    const source = prng.pick(plans);
    plans.push({
      name: `/fork-${i}`,
      contentType: source.contentType,
      ttlSeconds: null,
      isDeletable: prng.chance(0.7),
      isClosable: prng.chance(0.3),
      sourceName: source.name,
    });
  }
  return plans.map((plan) => (prng.chance(options.retentionChance) ? { ...plan, retention: drawRetention(prng) } : plan));
}

export function createActors(stage: Stage, cluster: Cluster, checker: LogChecker, options: SimulationOptions): readonly Actor[] {
  const { thinkMs } = options;
  const creator = new Creator(stage, "creator", thinkMs * 2);
  const actors: Actor[] = [
    creator,
    new Deleter(stage, "deleter", thinkMs * 8, creator),
    new Trimmer(stage, "trimmer", thinkMs * 4),
    new Forker(stage, "forker", thinkMs * 3),
    new Toucher(stage, "toucher", thinkMs * 2),
    new Crasher(stage, "crasher", options.crashEveryMs, cluster.nodes, options.powerLossChance),
  ];
  if (options.retentionChance > 0) actors.push(new Retainer(stage, "retainer", thinkMs * 6));
  for (let i = 0; i < options.appenders; i++) actors.push(new Appender(stage, `appender ${i}`, thinkMs));
  for (let i = 0; i < options.producers; i++) actors.push(new Producer(stage, `producer-${i}`, thinkMs));
  for (let i = 0; i < options.readers; i++) actors.push(new Reader(stage, `reader ${i}`, thinkMs * 2));
  for (let i = 0; i < options.liveReaders; i++) actors.push(new LiveReader(stage, `live reader ${i}`, thinkMs));
  const {
    pauseEveryMs,
    stopEveryMs,
    storeOutageEveryMs,
    databaseOutageEveryMs,
    fillEveryMs,
    clockStepEveryMs,
    databaseStepMsMax,
    scrubEveryMs,
  } = options;
  const { nodes, store, databaseService, bucket, database } = cluster;
  if (scrubEveryMs !== null) actors.push(new ScrubStarter(stage, "scrub starter", scrubEveryMs, nodes));
  if (pauseEveryMs !== null) actors.push(new Pauser(stage, "pauser", pauseEveryMs, nodes, options.cluster?.pauseMs ?? PAUSE_MS));
  if (stopEveryMs !== null) actors.push(new Stopper(stage, "stopper", stopEveryMs, nodes));
  if (storeOutageEveryMs !== null) actors.push(new ServiceOutage(stage, "store outage", storeOutageEveryMs, store, nodes));
  if (databaseOutageEveryMs !== null)
    actors.push(new ServiceOutage(stage, "database outage", databaseOutageEveryMs, databaseService, nodes));
  if (fillEveryMs !== null) actors.push(new Filler(stage, "filler", fillEveryMs, nodes, bucket));
  if (cluster.volume !== null) actors.push(new SpaceTaker(stage, cluster.volume));
  if (clockStepEveryMs !== null)
    actors.push(new ClockStepper(stage, "clock stepper", clockStepEveryMs, nodes, database, databaseStepMsMax));
  if (options.cluster !== null) {
    actors.push(...createClusterFaults(stage, cluster, options.powerLossChance, options.cluster));
    actors.push(...createOperators(stage, cluster, checker, options.cluster));
  }
  return actors;
}

function createOperators(stage: Stage, { nodes }: Cluster, checker: LogChecker, options: ClusterOptions): readonly Actor[] {
  const { moveEveryMs, resizeEveryMs, removeEveryMs } = options;
  const operator = new Operator(stage.world, nodes);
  const actors: Actor[] = [];
  if (moveEveryMs !== null) actors.push(new Mover(stage, "mover", moveEveryMs, operator, nodes.length, checker.cluster));
  if (resizeEveryMs !== null) actors.push(new Resizer(stage, "weigher", resizeEveryMs, operator, nodes.length, checker));
  if (removeEveryMs !== null) actors.push(new Remover(stage, "remover", removeEveryMs, operator, nodes));
  return actors;
}

/** Creates the actors for faults that need several nodes. */
function createClusterFaults(stage: Stage, cluster: Cluster, powerLossChance: number, options: ClusterOptions): readonly Actor[] {
  const { nodes, store, databaseService } = cluster;
  const { crashTogetherEveryMs, partitionEveryMs, databaseRestartEveryMs, strikeRecoveryChance } = options;
  const { counts } = stage.world.trace;
  const fenceCount = (): number => counts.get("command fence") ?? 0;
  const actors: Actor[] = [new Joiner(stage, "joiner", options.joinEveryMs, nodes)];
  if (strikeRecoveryChance > 0) actors.push(new RecoveryStriker(stage, "recovery striker", nodes, strikeRecoveryChance, fenceCount));
  if (crashTogetherEveryMs !== null) actors.push(new JointCrasher(stage, "joint crasher", crashTogetherEveryMs, nodes, powerLossChance));
  if (partitionEveryMs !== null) actors.push(new Partitioner(stage, "partitioner", partitionEveryMs, nodes, store, databaseService));
  if (databaseRestartEveryMs !== null)
    actors.push(new DatabaseRestarter(stage, "database restarter", databaseRestartEveryMs, databaseService));
  return actors;
}
