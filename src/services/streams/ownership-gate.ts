/** Holds back responses that rely on this node owning a stream. Another node may have taken the stream over and have newer data. */
export interface OwnershipGate {
  /** True if a response may be sent now. Only reads two clocks: no promise and no allocation. */
  readonly isOpen: boolean;
  /** Resolves when a response that was built before the call may be sent. Rejects with `unavailable` if ownership cannot be verified in time. */
  whenOpen(): Promise<void>;
}

/** The gate for a WAL that no other node can take over, so ownership never needs verifying. */
export const OPEN_GATE: OwnershipGate = { isOpen: true, whenOpen: () => Promise.resolve() };
