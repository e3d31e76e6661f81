/** Lets a queue use the later versions of its records, as soon as every live node can read them. */
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { type Feature, supports } from "../../../metadata/commands/features.ts";
import { tryEnableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { QueueState } from "../state/state.ts";

const ENABLE_WAIT_MS = 1000;

export class RecordVersions {
  readonly #firstAttempts = new Map<Feature, Promise<unknown>>();

  constructor(
    private readonly metadata: Metadata,
    private readonly clock: Clock,
    private readonly state: QueueState,
  ) {
    this.followView();
  }

  followView(): void {
    const { state, metadata } = this;
    state.canStoreVersion2 ||= supports(metadata.view, "secondQueueRecord");
    state.canStoreVersion3 ||= supports(metadata.view, "thirdQueueRecord");
    state.canStoreVersion4 ||= supports(metadata.view, "creationTimes");
    state.canStoreVersion5 ||= supports(metadata.view, "fifthQueueRecord");
  }

  /** Starts to enable the newest version that all live nodes can read. Returns null if there is nothing to wait for. */
  enable(): Promise<void> | null {
    const { state } = this;
    this.followView();
    // Senders need `senderPositions`, but an append must not wait for the database. A sender describes the queue before its first send, so
    // the feature is enabled here. That enables `fifthQueueRecord` too.
    const forSenders = this.#tryEnable("senderPositions");
    if (forSenders !== null || state.canStoreVersion4) return forSenders;
    const enabling = this.#tryEnable("creationTimes") ?? this.#tryEnable("thirdQueueRecord");
    return enabling ?? (state.isWaitingForVersion2 ? this.#tryEnable("secondQueueRecord") : null);
  }

  /** The queue must work without the database, so it waits only once for each feature, and briefly. */
  #tryEnable(feature: Feature): Promise<void> | null {
    const enabling = tryEnableFeature(this.metadata, feature);
    if (enabling === null) return null;
    const firstAttempt = this.#firstAttempts.get(feature) ?? settlesWithin(this.clock, enabling, ENABLE_WAIT_MS);
    this.#firstAttempts.set(feature, firstAttempt);
    return firstAttempt.then(() => this.followView());
  }
}
