/**
 * What keeps the cluster's store in order behind the writes of all nodes: it merges data objects, deletes destroyed ones, and
 * scrubs what is there. Each node that serves has it, and that of the lease holder works.
 */
import { CompactionLoop } from "../engine/compaction/loop.ts";
import { COMPACTION_SETTINGS } from "../engine/compaction/settings.ts";
import { ObjectRemoval } from "../engine/gc/collector.ts";
import { ScrubSchedule } from "../engine/scrub/schedule.ts";
import { Scrubber } from "../engine/scrub/scrubber.ts";
import { BackgroundLoop } from "../lib/async/background-loop.ts";
import type { NodeUnits } from "./components.ts";

/** How often it is looked whether one is due. */
const SCRUB_LOOK_MS = 60_000;
/** Pause between rounds that delete destroyed objects. */
const REMOVAL_INTERVAL_MS = 10_000;

export class StoreMaintenance {
  readonly compaction: CompactionLoop;
  readonly removal: ObjectRemoval;
  readonly scrubber: Scrubber;
  readonly loops: readonly Pick<BackgroundLoop, "start" | "stop" | "record">[];

  /** `isAllowed`: this node serves and holds the lease. */
  constructor(units: NodeUnits, isAllowed: () => boolean) {
    const { clock, random, log, store, wal, metadata, removalGate: gate, settings, onFatal } = units;
    const { clusterId, scrubIntervalMs: intervalMs, compaction = COMPACTION_SETTINGS } = settings;
    const common = { clusterId, clock, random, log, metadata, store, gate };
    this.removal = new ObjectRemoval({
      ...common,
      isAllowed: () => isAllowed() && metadata.isDatabaseClockSteady,
      appliedByAll: () => metadata.appliedByAll(),
    });
    const walStore = wal.objects === undefined || wal.objects === store ? null : wal.objects;
    this.scrubber = new Scrubber({ ...common, walStore });
    const scrubs = new ScrubSchedule({ scrubber: this.scrubber, intervalMs, isLeaseHeld: () => metadata.isLeaseHeld, clock });
    this.compaction = new CompactionLoop({ ...common, settings: compaction, isAllowed, onFatal });
    this.loops = [
      new BackgroundLoop({
        name: "removal",
        task: "removing destroyed objects",
        intervalMs: REMOVAL_INTERVAL_MS,
        clock,
        logger: log,
        round: () => this.removal.round(),
        onFatal,
      }),
      new BackgroundLoop({
        name: "scrub",
        task: "looking whether a scrub is due",
        intervalMs: SCRUB_LOOK_MS,
        clock,
        logger: log,
        round: async () => scrubs.look(),
        onFatal,
      }),
      this.compaction,
    ];
  }
}
