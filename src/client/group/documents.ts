/** Parses the JSON documents of the routes under `/_groups`. Every function throws `malformed_answer`. */

import { isObject, type JsonObject } from "../../lib/encoding/json-value.ts";
import { malformed } from "../core/errors/stream-error.ts";
import { parseJson, readInteger, readObjects, readOptionalInteger, readText } from "../core/values.ts";

/** A consumer group's members and progress, as `PicoGroup.describe` returns them. */
export interface GroupDescription {
  readonly name: string;
  /** `Empty`, `PreparingRebalance` or `Stable`. A Kafka group can also be `CompletingRebalance`. */
  readonly state: string;
  /** Increases with each rebalance. */
  readonly generation: number;
  readonly members: readonly GroupMember[];
  /** The unfinished units of everything that the group subscribes to or has committed for. */
  readonly units: readonly GroupUnit[];
}

/** One consumer that has joined a group. */
export interface GroupMember {
  /** The id that the server gave the member when it joined. */
  readonly memberId: string;
  /** The stable name with which the member joined, or null if it has none. */
  readonly instanceId: string | null;
  /** The `clientId` option of the consumer. */
  readonly clientId: string;
  /** The names of streams and topics. */
  readonly subscription: readonly string[];
  /** The member's units. */
  readonly assignment: readonly string[];
}

/** A group's progress in one unit. A unit is what one member reads at a time: a plain stream, a partition or a segment. */
export interface GroupUnit {
  /** For example `/logs`, `/orders?partition=1` or `/orders?segment=3`. */
  readonly unit: string;
  /** The member that holds the unit, or null if there is none. */
  readonly memberId: string | null;
  /** The committed position, or null if there is none. */
  readonly position: number | null;
  /** The unit's tail. Like `lag`, null if its owner did not respond. */
  readonly tail: number | null;
  /** The number of readable records after the committed position. */
  readonly lag: number | null;
  /** Present if a group of Kafka consumers has no commit in the unit, whose `lag` is then 0: the number of the unit's records. */
  readonly recordsWithoutCommit?: number;
  /** Present if the position is beyond the tail: the number of new records that the group would skip. `reset` moves it back. */
  readonly beyondTail?: number;
  /** The parent segments that the group must finish first. */
  readonly blockedBy: readonly string[];
}

/** What a group has committed for one unit. */
export interface GroupOffset {
  /** The sequence number of the next record to read. */
  readonly position: number;
  /** The text that was committed with the position, up to 4 KiB, or null if there is none. */
  readonly metadata: string | null;
}

export interface AssignedUnit {
  readonly unit: string;
  /** Distinguishes the unit from a later one with the same name. */
  readonly id: number;
  /** Null if the group has committed nothing. */
  readonly position: number | null;
  /** The number of records that were trimmed between the committed position and `position`. */
  readonly skipped: number;
}

export interface Assignment {
  readonly revision: number;
  readonly units: readonly AssignedUnit[];
  /** How many members hold units of the same names, and may have died before this one joined. Present if a heartbeat has asked. */
  readonly silentMembers?: number;
}

/** Identifies a member in its requests. */
export interface MemberClaim {
  readonly memberId: string;
  readonly generation: number;
}

export function readDocument(body: Uint8Array): JsonObject {
  const document = parseJson(new TextDecoder().decode(body));
  if (isObject(document)) return document;
  throw malformed("the response is not a JSON object");
}

export function readClaim(document: JsonObject): MemberClaim {
  return { memberId: readText(document, "memberId"), generation: readInteger(document, "generation") };
}

export function readAssignment(document: JsonObject): Assignment {
  const units = readObjects(document, "units").map((item) => ({
    unit: readText(item, "unit"),
    id: readInteger(item, "id"),
    position: readOptionalInteger(item, "position"),
    skipped: readInteger(item, "skipped"),
  }));
  const checked = document.silentMembers === undefined ? {} : { silentMembers: readInteger(document, "silentMembers") };
  return { revision: readInteger(document, "revision"), units, ...checked };
}

export function readDescription(document: JsonObject): GroupDescription {
  return {
    name: readText(document, "group"),
    state: readText(document, "state"),
    generation: readInteger(document, "generation"),
    members: readObjects(document, "members").map((item) => ({
      memberId: readText(item, "memberId"),
      instanceId: readOptionalText(item, "instanceId"),
      clientId: readText(item, "clientId"),
      subscription: readTexts(item, "subscription"),
      assignment: readTexts(item, "assignment"),
    })),
    units: readObjects(document, "units").map((item) => ({
      unit: readText(item, "unit"),
      memberId: readOptionalText(item, "memberId"),
      position: readOptionalInteger(item, "position"),
      tail: readOptionalInteger(item, "nextSeq"),
      lag: readOptionalInteger(item, "lag"),
      ...(item.recordsWithoutCommit === undefined ? {} : { recordsWithoutCommit: readInteger(item, "recordsWithoutCommit") }),
      ...(item.beyondTail === undefined ? {} : { beyondTail: readInteger(item, "beyondTail") }),
      blockedBy: readTexts(item, "blockedBy"),
    })),
  };
}

export function readOffsets({ offsets }: JsonObject): Record<string, GroupOffset> {
  if (!isObject(offsets)) throw malformed("offsets is not an object");
  return Object.fromEntries(
    Object.entries(offsets).map(([unit, item]) => {
      if (!isObject(item)) throw malformed(`the offset of ${unit} is not an object`);
      return [unit, { position: readInteger(item, "position"), metadata: readOptionalText(item, "metadata") }];
    }),
  );
}

export function readDeletedCount(document: JsonObject): number {
  return readInteger(document, "deleted");
}

export function readGroupList(document: JsonObject): { readonly names: readonly string[]; readonly next: string | null } {
  return { names: readTexts(document, "items"), next: readOptionalText(document, "next") };
}

function readOptionalText(item: JsonObject, name: string): string | null {
  return (item[name] ?? null) === null ? null : readText(item, name);
}

function readTexts(item: JsonObject, name: string): readonly string[] {
  const list = item[name] ?? [];
  if (Array.isArray(list) && list.every((value) => typeof value === "string")) return list;
  throw malformed(`${name} is not an array of strings`);
}
