/**
 * A metadata log without SQL, for testing the layers above it. Each proposal becomes its own row, which the real `apply`
 * applies in the next microtask. `hold` delays rows, like a database that is down or unresponsive.
 */

import { formatRegistration, type RegistrationName } from "../../src/domain/identity/registration.ts";
import type { Clock } from "../../src/lib/clock.ts";
import type { ClockReading } from "../../src/lib/clock-reading.ts";
import { PicoError } from "../../src/lib/errors.ts";
import { apply } from "../../src/metadata/apply/apply.ts";
import type { Addresses, Command, Outcome, WalLocation } from "../../src/metadata/commands/command.ts";
import { COMMAND_VERSION } from "../../src/metadata/commands/features.ts";
import type { Metadata, Proposal } from "../../src/metadata/log/metadata.ts";
import { MetadataState } from "../../src/metadata/tables/state.ts";

export class DirectMetadata implements Metadata {
  registration: RegistrationName | null = null;
  isDatabaseClockSteady = true;
  isRetentionPaused = false;
  needsConsentToExpire = (_entry) => false;
  databaseSteppedAtMs = 0;
  isLeaseHeld = false;
  isProposalOverdue = false;
  readonly isSnapshotBehind = false;
  viewAgeMs = 0;
  lastHeartbeat: ClockReading | null = null;
  /** The WAL location that registrations report. */
  walLocation: WalLocation = { kind: "local", description: "test" };
  /** The addresses that registrations advertise. */
  addresses: Addresses = { pico: null, durableStreams: null, admin: null };
  /** How far this node's estimate of the database's clock is ahead. */
  databaseOffsetMs = 0;
  readonly #held: (() => void)[] = [];
  #holding: "unsent" | "sent" | null = null;
  /** The next batch number of each registration. */
  readonly #batches = new Map<string, number>();
  #listeners = new Set<Parameters<Metadata["onApplied"]>[0]>();

  constructor(
    private readonly clock: Clock,
    readonly view = new MetadataState(),
  ) {}

  databaseTimeAgoMs(ageMs: number): number {
    return Math.max(0, this.databaseNowMs() - ageMs);
  }

  databaseNowMs(): number {
    return this.clock.nowMs() + this.databaseOffsetMs;
  }

  /** The number of proposals that `hold` is delaying. */
  get heldCount(): number {
    return this.#held.length;
  }

  /** Registers `node`; returns its first stream id. */
  register(node: RegistrationName, failoverTimeoutMs = 5000): number {
    this.registration = node;
    const outcome = this.#apply({
      type: "register",
      node,
      addresses: this.addresses,
      wal: this.walLocation,
      slots: 1,
      failoverTimeoutMs,
      commandVersion: COMMAND_VERSION,
      replaces: this.view.node(node.nodeId)?.lastEpoch ?? null,
    });
    if (!outcome.applied) throw new Error(`register was rejected: ${outcome.code}`);
    return outcome.details.firstStreamId ?? 0;
  }

  propose(command: Command): Proposal {
    let isSent = this.#holding === "sent";
    let isWithdrawn = false;
    const { promise, resolve, reject } = Promise.withResolvers<Outcome>();
    const send = () => {
      if (isWithdrawn) return;
      isSent = true;
      resolve(this.#apply(command));
    };
    if (this.#holding !== null) this.#held.push(send);
    else queueMicrotask(send);
    return {
      outcome: promise,
      get isSent() {
        return isSent;
      },
      withdraw: () => {
        if (isSent) return false;
        isWithdrawn = true;
        reject(new PicoError("unavailable", "withdrawn"));
        return true;
      },
    };
  }

  proposeUnderLease(command: Command): Proposal {
    return this.propose(command);
  }

  async catchUp(): Promise<void> {}

  async rowIdAt(index: number): Promise<string | null> {
    return rowIdOf(index);
  }

  onApplied(listener: Parameters<Metadata["onApplied"]>[0]): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Delays proposals until `release`. With `sent`, they count as sent to the database and cannot be withdrawn. */
  hold(as: "unsent" | "sent" = "unsent"): void {
    this.#holding = as;
  }

  release(): void {
    this.#holding = null;
    for (const send of this.#held.splice(0)) send();
  }

  #apply(command: Command): Outcome {
    const proposer = this.registration ?? { nodeId: 0, nodeEpoch: 0 };
    const batch = this.#batches.get(formatRegistration(proposer)) ?? 0;
    this.#batches.set(formatRegistration(proposer), batch + 1);
    const row = {
      index: this.view.appliedIndex + 1,
      atMs: this.clock.nowMs(),
      rowId: rowIdOf(this.view.appliedIndex + 1),
      proposer,
      batch,
      version: COMMAND_VERSION,
      commands: [command],
    };
    const [outcome] = apply(this.view, row);
    if (outcome === undefined) throw new Error("apply returned no outcome for the command");
    for (const listener of this.#listeners) listener([command], [outcome], proposer);
    return outcome;
  }
}

function rowIdOf(index: number): string {
  return String(index).padStart(32, "0");
}
