/** The requests about groups. Each method of `GroupRoutes` makes one attempt, and is safe to retry. */

import { GROUP_NAME_BYTES_MAX } from "../../domain/limits.ts";
import { utf8Encoder } from "../../lib/bytes.ts";
import { KIB } from "../../lib/units.ts";
import { isListed, type ListPrefixOptions, prefixTextOf } from "../core/arguments/list-prefix.ts";
import { isStreamError, readOutcome, StreamError } from "../core/errors/stream-error.ts";
import type { CallOptions } from "../core/options.ts";
import { queryOf } from "../core/stream/stream-path.ts";
import type { HttpRequest, Transport } from "../http/transport.ts";
import {
  type Assignment,
  type GroupDescription,
  type GroupOffset,
  type MemberClaim,
  readAssignment,
  readClaim,
  readDeletedCount,
  readDescription,
  readDocument,
  readGroupList,
  readOffsets,
} from "./documents.ts";

/** Leaves a margin below the server's limit of 1 MiB for a request body. */
const COMMIT_BYTES_MAX = 900 * KIB;

type Signal = AbortSignal | undefined;

export interface JoinRequest {
  readonly subscription: readonly string[];
  /** Makes the join safe to retry: it replaces the member that an attempt with a lost response has created. */
  readonly instanceId: string;
  readonly clientId: string;
  readonly zone?: string | undefined;
  readonly sessionTimeoutMs: number;
  readonly rebalanceTimeoutMs: number;
}

export interface HeartbeatRequest {
  readonly revision: number;
  /** The ids of the units that the member has not released. */
  readonly holding: readonly number[];
  readonly waitMs: number;
  /** Asks for the assignment's `silentMembers`. */
  readonly checkMembers: boolean;
}

export interface UnitCommit {
  readonly unit: string;
  readonly position: number;
  readonly metadata?: string | null;
  readonly id?: number;
}

/** The options of `PicoClient.listGroups` and `listQueues`. */
export interface GroupListOptions extends CallOptions, ListPrefixOptions {
  /** Groups per request, 1 to 10,000. @default 1000 */
  readonly pageSize?: number;
}

export class GroupRoutes {
  readonly #transport: Transport;
  readonly #path: string;
  readonly #systemPath: string;

  /** Throws `bad_request` if the name is invalid. */
  constructor(transport: Transport, group: string) {
    // A URL cannot have "." or ".." as a path segment.
    if (/^\.{0,2}$|[\p{Cc}\p{Cs}]/u.test(group) || utf8Encoder.encode(group).length > GROUP_NAME_BYTES_MAX) {
      const expected = `1 to ${GROUP_NAME_BYTES_MAX} bytes without control characters, and not "." or ".."`;
      throw new StreamError("bad_request", `invalid group name ${JSON.stringify(group)}: expected ${expected}`);
    }
    this.#transport = transport;
    this.#path = `/_groups/${encodeURIComponent(group)}`;
    this.#systemPath = `/_sys/groups/${encodeURIComponent(group)}`;
  }

  async join(request: JoinRequest, signal: Signal): Promise<{ readonly claim: MemberClaim; readonly assignment: Assignment }> {
    // A late join replaces the member, which then joins again.
    const body = await this.#send("POST", "/members", signal, { ...request, incremental: true }, { mayArriveLate: true });
    return readOutcome(() => {
      const document = readDocument(body);
      return { claim: readClaim(document), assignment: readAssignment(document) };
    });
  }

  async heartbeat({ memberId, generation }: MemberClaim, request: HeartbeatRequest, signal: Signal): Promise<Assignment> {
    const path = `/members/${encodeURIComponent(memberId)}/heartbeat`;
    return readAssignment(readDocument(await this.#send("POST", path, signal, { generation, ...request })));
  }

  async leave({ memberId }: MemberClaim, signal: Signal): Promise<void> {
    await this.#send("DELETE", `/members/${encodeURIComponent(memberId)}`, signal);
  }

  /** Without a claim, the commit is not fenced. It is atomic unless it is too large for one request. */
  async commit(commits: readonly UnitCommit[], claim: MemberClaim | null, signal: Signal): Promise<void> {
    let hasStored = false;
    for (const chunk of splitBySize(commits)) {
      const offsets = Object.fromEntries(chunk.map(({ unit, ...offset }) => [unit, offset]));
      try {
        // A member's late commit can at worst repeat records. Any other could move the group past records that it has not read.
        await this.#send("PUT", "/offsets", signal, { offsets, ...claim }, { mayArriveLate: claim !== null });
      } catch (error) {
        throw hasStored ? this.#transport.afterEffect(error, signal) : error;
      }
      hasStored = true;
    }
  }

  /** No names means all of them. */
  async offsets(names: readonly string[], signal: Signal): Promise<Record<string, GroupOffset>> {
    const query = names.map((name, index) => `${index === 0 ? "?" : "&"}stream=${encodeURIComponent(name)}`).join("");
    return readOffsets(readDocument(await this.#send("GET", `/offsets${query}`, signal)));
  }

  async describe(signal: Signal): Promise<GroupDescription> {
    return readDescription(readDocument(await this.#send("GET", "", signal)));
  }

  /**
   * Whether an HTTP member subscribes to this existing stream or topic, or the last one did, or the group has offsets for it. Kafka
   * members do not count, because they may have started at the tail without committing it.
   */
  async hasSubscribed(name: string, signal: Signal): Promise<boolean> {
    try {
      const document = readDocument(await this.#send("GET", queryOf({ stream: name }), signal));
      return document.kind !== "kafka" && readDescription(document).units.length > 0;
    } catch (error) {
      if (isStreamError(error, "not_found")) return false;
      throw error;
    }
  }

  async delete(signal: Signal): Promise<void> {
    await this.#send("DELETE", "", signal);
  }

  /** Returns the number of offsets that it has deleted. */
  async deleteOffsets(name: string, signal: Signal): Promise<number> {
    const path = `${this.#systemPath}/offsets${queryOf({ stream: name })}`;
    const { body } = await this.#transport.attempt({ method: "DELETE", path, isRepeatable: true, isUrgent: true, signal });
    return readOutcome(() => readDeletedCount(readDocument(body)));
  }

  async #send(
    method: HttpRequest["method"],
    route: string,
    signal: Signal,
    document?: object,
    terms: Pick<HttpRequest, "mayArriveLate"> = {},
  ): Promise<Uint8Array> {
    const content =
      document === undefined ? {} : { headers: { "content-type": "application/json" }, body: utf8Encoder.encode(JSON.stringify(document)) };
    return (
      await this.#transport.attempt({
        method,
        path: this.#path + route,
        ...content,
        ...terms,
        isRepeatable: true,
        isUrgent: method !== "GET",
        signal,
      })
    ).body;
  }
}

/** Yields the names in the list of groups or of queues, whichever `listPath` is. */
export async function* listNames(
  transport: Transport,
  listPath: string,
  options: GroupListOptions,
  filters: Readonly<Record<string, string>> = {},
): AsyncGenerator<string, void, undefined> {
  const { pageSize, signal } = options;
  let cursor: string | undefined;
  do {
    const path = `${listPath}${queryOf({ ...filters, prefix: prefixTextOf(options), limit: pageSize, cursor })}`;
    const page = readGroupList(readDocument((await transport.request({ method: "GET", path, isRepeatable: true, signal })).body));
    yield* page.names.filter((name) => isListed(options, name));
    cursor = page.next ?? undefined;
  } while (cursor !== undefined);
}

/** Returns true if the error means that the member has lost all its units, and must join again. */
export function isMembershipLost(error: unknown): boolean {
  return isStreamError(error) && (error.wireCode === "unknown_member" || error.wireCode === "illegal_generation");
}

function* splitBySize(commits: readonly UnitCommit[]): Generator<readonly UnitCommit[], void, undefined> {
  let chunk: UnitCommit[] = [];
  let chunkBytes = 0;
  for (const commit of commits) {
    const bytes = utf8Encoder.encode(JSON.stringify(commit)).length;
    if (chunk.length > 0 && chunkBytes + bytes > COMMIT_BYTES_MAX) {
      yield chunk;
      chunk = [];
      chunkBytes = 0;
    }
    chunk.push(commit);
    chunkBytes += bytes;
  }
  if (chunk.length > 0) yield chunk;
}
