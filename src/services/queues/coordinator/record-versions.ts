/** Lets a queue use the later versions of its records, as soon as every live node can read them. */
import { type Clock, settlesWithin } from "../../../lib/clock.ts";
import { supports } from "../../../metadata/commands/features.ts";
import { tryEnableFeature } from "../../../metadata/log/enable-feature.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import type { QueueState } from "../state/state.ts";

const ENABLE_WAIT_MS = 1000;

export class RecordVersions {
  #firstAttempt: Promise<unknown> | null = null;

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
  }

  /** Returns null if there is nothing to wait for. The queue must work without the database, so it waits only once, and briefly. */
  enable(): Promise<void> | null {
    const { state, metadata, clock } = this;
    this.followView();
    if (state.canStoreVersion3) return null;
    const third = tryEnableFeature(metadata, "thirdQueueRecord");
    const enabling = third ?? (state.isWaitingForVersion2 ? tryEnableFeature(metadata, "secondQueueRecord") : null);
    if (enabling === null) return null;
    this.#firstAttempt ??= settlesWithin(clock, enabling, ENABLE_WAIT_MS);
    return this.#firstAttempt.then(() => this.followView());
  }
}
