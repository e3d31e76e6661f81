/** Turns the bodies and queries of requests under `/_groups` into checked values. Unknown members of a body are ignored. */

import { PicoError } from "../../../lib/errors.ts";
import { GROUP_NAME_BYTES_MAX, GROUP_SESSION_MS_MAX, GROUP_SESSION_MS_MIN, OFFSET_METADATA_BYTES_MAX } from "../../../lib/limits.ts";
import { isGroupName, isIdentifier } from "../../../services/groups/group-access.ts";
import type { HeldUnits, JoinRequest, MemberClaim, UnitCommit } from "../../../services/groups/group-service.ts";
import { invalidMember, isWholeNumber } from "../../../wire/json-object.ts";
import type { QueryParameters } from "../../../wire/query.ts";
import { quoteInput } from "../../../wire/quote-input.ts";
import { invalidField } from "../../../wire/schema-check.ts";

const SESSION_MS_DEFAULT = 30_000;

type Fields = Readonly<Record<string, unknown>>;

/** Decodes a group name or member id from its path segment. */
export function parsePathSegment(what: "group name" | "member id", raw: string): string {
  const reject = (problem: string) => new PicoError("bad_request", `${what} ${quoteInput(raw)} ${problem}`, { what: "path" });
  let text: string;
  try {
    text = decodeURIComponent(raw);
  } catch {
    throw reject("has a malformed percent escape, or one that is not UTF-8");
  }
  if (what === "group name" && !isIdentifier(text)) throw reject(`must have 1 to ${GROUP_NAME_BYTES_MAX} bytes and no control characters`);
  if (what === "group name" && !isGroupName(text)) throw reject("would be removed from a URL by most clients; choose another name");
  return text;
}

/** `readName` checks the name of a stream or topic, and returns its absolute form. */
export function readJoin(fields: Fields, readName: (given: string) => string): JoinRequest {
  const { subscription, incremental = null } = fields;
  if (!Array.isArray(subscription) || subscription.length === 0 || !subscription.every((name) => typeof name === "string")) {
    throw invalidMember("subscription", 'a list of one or more stream or topic names, such as ["/orders"]', subscription);
  }
  const names = subscription.map((name) => readName(name));
  if (incremental !== null && typeof incremental !== "boolean") throw invalidMember("incremental", "true or false", incremental);
  const sessionTimeoutMs = readNumber(fields, "sessionTimeoutMs", GROUP_SESSION_MS_MIN, GROUP_SESSION_MS_MAX) ?? SESSION_MS_DEFAULT;
  return {
    subscription: [...new Set(names)].sort(),
    memberId: readMemberId(fields),
    instanceId: readIdentifier(fields, "instanceId"),
    clientId: readIdentifier(fields, "clientId") ?? "pico",
    sessionTimeoutMs,
    rebalanceTimeoutMs: readNumber(fields, "rebalanceTimeoutMs") || sessionTimeoutMs,
    isIncremental: incremental === true,
  };
}

/** `held` is null unless the member reports its units. */
export function readHeartbeat(memberId: string, fields: Fields): { readonly claim: MemberClaim; readonly held: HeldUnits | null } {
  const claim = { memberId, instanceId: readIdentifier(fields, "instanceId"), generation: requireNumber(fields, "generation") };
  const { holding = null } = fields;
  if (holding === null) return { claim, held: null };
  if (!Array.isArray(holding) || !holding.every((id) => isWholeNumber(id)))
    throw invalidMember("holding", "a list of the ids of units", holding);
  return { claim, held: { revision: requireNumber(fields, "revision"), holding, waitMs: readNumber(fields, "waitMs") ?? 0 } };
}

export function readCommit(fields: Fields): { readonly commits: readonly UnitCommit[]; readonly claim: MemberClaim | null } {
  const { offsets } = fields;
  if (!isObject(offsets) || Object.keys(offsets).length === 0) {
    throw invalidMember("offsets", 'an object with at least one unit, such as {"/logs": {"position": 5}}', offsets);
  }
  const commits = Object.entries(offsets).map(([unit, offset]) => readOffset(unit, offset));
  const [memberId, generation] = [readMemberId(fields), readNumber(fields, "generation")];
  if ((memberId === null) !== (generation === null)) {
    throw new PicoError("bad_request", "send both memberId and generation, or neither for a commit that is not fenced", {
      what: "memberId",
    });
  }
  return { commits, claim: memberId === null ? null : { memberId, generation, instanceId: readIdentifier(fields, "instanceId") } };
}

function readOffset(unit: string, offset: unknown): UnitCommit {
  const member = `the offset of ${quoteInput(unit)}`;
  if (!isObject(offset)) throw invalidMember(member, 'an object such as {"position": 5}', offset);
  const { metadata = null } = offset;
  if (metadata !== null && (typeof metadata !== "string" || Buffer.byteLength(metadata) > OFFSET_METADATA_BYTES_MAX)) {
    throw invalidMember("metadata", `a string of at most ${OFFSET_METADATA_BYTES_MAX} bytes`, metadata);
  }
  return { unit, position: requireNumber(offset, "position"), metadata, streamId: readNumber(offset, "id") };
}

export function readQueryClaim(memberId: string, query: QueryParameters, needsGeneration: boolean): MemberClaim {
  const generation = query.get("generation") ?? "";
  if (needsGeneration && !/^\d{1,15}$/.test(generation))
    throw invalidField("parameter", "generation", "the generation that the join returned", generation);
  return { memberId, instanceId: query.get("instanceId") || null, generation: needsGeneration ? Number(generation) : null };
}

/** An empty id counts as absent. */
function readMemberId({ memberId = null }: Fields): string | null {
  if (memberId === null || typeof memberId === "string") return memberId || null;
  throw invalidMember("memberId", "the id that a join returned", memberId);
}

function readIdentifier(fields: Fields, member: string): string | null {
  const value = fields[member] ?? "";
  if (value === "" || isIdentifier(value)) return value || null;
  throw invalidMember(member, `a string of at most ${GROUP_NAME_BYTES_MAX} bytes, without control characters`, value);
}

function readNumber(fields: Fields, member: string, min = 0, max = Number.MAX_SAFE_INTEGER): number | null {
  return (fields[member] ?? null) === null ? null : requireNumber(fields, member, min, max);
}

function requireNumber(fields: Fields, member: string, min = 0, max = Number.MAX_SAFE_INTEGER): number {
  const value = fields[member];
  if (isWholeNumber(value, min, max)) return value;
  throw invalidMember(member, `a whole number from ${min} to ${max === Number.MAX_SAFE_INTEGER ? "2^53-1" : max}`, value);
}

function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
