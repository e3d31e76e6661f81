import type { ClassicJoin, MemberProfile } from "../../../../src/services/groups/classic/protocol.ts";

export const SESSION_MS = 45_000;
export const REBALANCE_MS = 300_000;

export function joinRequest(memberId: string | null, profile: Partial<MemberProfile> = {}): ClassicJoin {
  return {
    memberId,
    protocolType: "consumer",
    profile: {
      ...{ instanceId: null, clientId: "client", clientHost: "127.0.0.1", sessionTimeoutMs: SESSION_MS, rebalanceTimeoutMs: REBALANCE_MS },
      ...{ protocols: [{ name: "range", metadata: "" }], subscription: ["/t"], ...profile },
    },
    needsIdFirst: false,
    canSkipAssignment: true,
  };
}
