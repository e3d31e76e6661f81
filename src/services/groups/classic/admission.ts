/** Decides whether a member may be in a Kafka group with the others. */

import { KAFKA_GROUP_BYTES_MAX, KAFKA_GROUP_MEMBERS_MAX } from "../../../domain/limits.ts";
import { PicoError } from "../../../lib/errors.ts";
import type { ClassicJoin, MemberProfile, MemberShare } from "./protocol.ts";
import { commonProtocols } from "./selection.ts";

interface OtherMember {
  readonly stored: MemberProfile;
  readonly profileBytes: number;
}

/** `groupType` is null if the group is empty. Throws `inconsistent_protocol` or `capacity_exceeded`. */
export function checkJoinFits({ protocolType, profile }: ClassicJoin, groupType: string | null, others: readonly OtherMember[]): void {
  const hasCommonProtocol = commonProtocols([profile, ...others.map(({ stored }) => stored)]).length > 0;
  if (protocolType === "" || protocolType !== (groupType ?? protocolType) || !hasCommonProtocol) {
    throw new PicoError("inconsistent_protocol", "the member must have the group's protocol type, and a protocol that all members have");
  }
  if (others.length >= KAFKA_GROUP_MEMBERS_MAX) {
    throw new PicoError("capacity_exceeded", `the group has reached its limit of ${KAFKA_GROUP_MEMBERS_MAX} members`);
  }
  const bytes = others.reduce((sum, { profileBytes }) => sum + profileBytes, sizeOf(profile));
  if (bytes <= KAFKA_GROUP_BYTES_MAX) return;
  throw new PicoError(
    "capacity_exceeded",
    `the members would have ${bytes} bytes, the limit is ${KAFKA_GROUP_BYTES_MAX}; use several groups`,
  );
}

/** The size as stored. */
export function sizeOf(value: MemberProfile | MemberShare): number {
  return Buffer.byteLength(JSON.stringify(value));
}

export function unknownMember(memberId: string): PicoError {
  return new PicoError(
    "unknown_member",
    `member ${JSON.stringify(memberId)} is not in the group; it left or timed out. Join again without an id`,
  );
}
