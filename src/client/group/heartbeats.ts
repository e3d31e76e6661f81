/** Keeps a member's session alive, and receives its assignments. One heartbeat is always held open at the coordinator. */
import { Deadline } from "../core/async/deadline.ts";
import { StreamError } from "../core/errors/stream-error.ts";
import type { Transport } from "../http/transport.ts";
import type { Assignment, MemberClaim } from "./documents.ts";
import type { ConsumerSettings } from "./options.ts";
import type { GroupRoutes } from "./routes.ts";

/** A heartbeat is sent again if its response is this late, because the coordinator may be frozen. */
const RESPONSE_GRACE_MS = 5000;
/** How often a member that has read everything asks whether the others are alive. */
const MEMBER_CHECK_MS = 250;

export interface HeartbeatsDeps {
  readonly transport: Transport;
  readonly routes: GroupRoutes;
  readonly claim: MemberClaim;
  /** Returns the ids of the units that the member has not released. */
  readonly holding: () => readonly number[];
  readonly onAssignment: (assignment: Assignment) => void;
}

export class Heartbeats {
  readonly #deps: HeartbeatsDeps;
  readonly #settings: ConsumerSettings;
  /** The coordinator cannot remove the member sooner than this after a heartbeat that it has acknowledged. */
  readonly #leaseMs: number;
  #leaseEndMs: number;
  #inFlight: Deadline | null = null;
  #isRefreshing = false;
  #checksMembers = false;
  #hasSilentMembers = false;

  /** `joinedMs` is the monotonic time at which the join was sent. */
  constructor(deps: HeartbeatsDeps, settings: ConsumerSettings, joinedMs: number) {
    this.#deps = deps;
    this.#settings = settings;
    this.#leaseMs = Math.min(settings.sessionTimeoutMs, settings.rebalanceTimeoutMs);
    this.#leaseEndMs = joinedMs + this.#leaseMs;
  }

  /** False if the member may have timed out, so that another member may hold its units. */
  get hasLease(): boolean {
    return this.leaseLeftMs > 0;
  }

  get leaseLeftMs(): number {
    return this.#leaseEndMs - this.#deps.transport.seams.clock.monotonicMs();
  }

  /** True from `refresh` until the next assignment. */
  get isRefreshing(): boolean {
    return this.#isRefreshing;
  }

  /** After `checkMembers`, true while a member that holds units of the same names may have died before this one joined. */
  get hasSilentMembers(): boolean {
    return this.#hasSilentMembers;
  }

  /** Like `refresh`, but this heartbeat and all later ones also update `hasSilentMembers`. */
  checkMembers(): void {
    this.#checksMembers = true;
    this.refresh();
  }

  /** Replaces the open heartbeat with one that reports the current units and gets its response immediately. */
  refresh(): void {
    this.#isRefreshing = true;
    this.#inFlight?.end(true);
  }

  /** Runs until `signal` aborts or a heartbeat fails permanently, and then rejects. */
  async run(firstRevision: number, signal: AbortSignal): Promise<never> {
    const budget = this.#deps.transport.budget(this.#settings.retry);
    let revision = firstRevision;
    for (;;) {
      signal.throwIfAborted();
      try {
        revision = await this.#send(revision, signal);
        budget.reset();
      } catch (error) {
        this.#isRefreshing = true;
        await budget.again(error, signal);
      }
    }
  }

  /** Returns the revision that the member has afterwards. */
  async #send(revision: number, signal: AbortSignal): Promise<number> {
    const { transport, routes, claim, holding, onAssignment } = this.#deps;
    const { clock } = transport.seams;
    // The wait must end within the client's timeout for one attempt.
    const waitMsMax = Math.floor(Math.min(this.#leaseMs / 3, transport.timeoutMs / 2, this.#hasSilentMembers ? MEMBER_CHECK_MS : Infinity));
    const waitMs = this.#isRefreshing || !this.hasLease ? 0 : waitMsMax;
    const sentMs = clock.monotonicMs();
    const deadline = new Deadline(clock, signal);
    deadline.set(waitMs + RESPONSE_GRACE_MS);
    this.#inFlight = deadline;
    try {
      const request = { revision, holding: holding(), waitMs, checkMembers: this.#checksMembers };
      const assignment = await routes.heartbeat(claim, request, deadline.signal);
      // A replaced heartbeat may have positions from before the member's last commit.
      deadline.signal.throwIfAborted();
      this.#leaseEndMs = sentMs + this.#leaseMs;
      this.#isRefreshing = false;
      this.#hasSilentMembers = (assignment.silentMembers ?? 0) > 0;
      this.#inFlight = null;
      onAssignment(assignment);
      return assignment.revision;
    } catch (error) {
      if (deadline.isExpired) throw new StreamError("transport", "timed out waiting for the group's coordinator", { isRetryable: true });
      if (deadline.signal.aborted) return revision;
      throw error;
    } finally {
      deadline.end();
    }
  }
}
