/** A lock that the operating system releases when its holder dies. Holding it can prove that a previous incarnation is dead. */
export interface IncarnationLock {
  /** Returns true if the process with that epoch is certainly dead, because it held the lock that this process now holds. */
  provesDeathOf(nodeEpoch: number): boolean;
  /** Records this process's epoch for the next holder of the lock. */
  recordEpoch(nodeEpoch: number): Promise<void>;
}

/** Used if there is no lock, so another host may be running this node id. The predecessor is fenced once its heartbeats stop. */
export const NO_INCARNATION_LOCK: IncarnationLock = {
  provesDeathOf: () => false,
  recordEpoch: async () => {},
};

/** Used if a node cannot run without the lock, such as that of a local WAL directory. Every previous incarnation there held it. */
export const EXCLUSIVE_INCARNATION_LOCK: IncarnationLock = {
  provesDeathOf: () => true,
  recordEpoch: async () => {},
};
