/** The requests that the members of one group send to its coordinator and to their units. Their responses are reported to the model. */
import { type Assignment, type GroupService, groupStreamName, type JoinRequest } from "../../../src/services/groups/core/group-service.ts";
import type { ReadPage } from "../../../src/services/streams/stream-service.ts";
import { FENCING_ERRORS, type GroupModel } from "../model/groups/group-model.ts";
import type { MemberModel, Tenure } from "../model/groups/member-model.ts";
import type { UnitCatalog } from "../model/groups/unit-catalog.ts";
import type { TopicModel } from "../model/topics/topic-model.ts";
import type { GroupOptions } from "../scenario/group-options.ts";
import type { World } from "../world/world.ts";
import type { Client, ClientResponse, Serving } from "./client.ts";
import type { ReadBounds, Requests } from "./requests.ts";

export interface GroupRequestsDeps {
  readonly world: World;
  readonly client: Client;
  readonly streams: Requests;
  readonly topics: TopicModel;
  readonly catalog: UnitCatalog;
  readonly model: GroupModel;
  readonly options: GroupOptions;
}

/** The limit for requests after the faults have ended. Reading many small, uncached objects is slow. */
const LAST_TIMEOUT_MS = 60_000;

export class GroupRequests {
  constructor(private readonly deps: GroupRequestsDeps) {}

  /** Short enough that a member can retry within its session. */
  get timeoutMs(): number {
    return this.deps.world.faultsOn ? this.deps.options.sessionTimeoutMs / 2 : LAST_TIMEOUT_MS;
  }

  join(request: JoinRequest, timeoutMs: number): Promise<ClientResponse<Assignment>> {
    const detail = ` by ${request.memberId ?? request.clientId}`;
    return this.#ask("join", detail, (groups, group, signal) => groups.join(group, request, signal), timeoutMs);
  }

  async heartbeat(member: MemberModel): Promise<ClientResponse<void>> {
    const { world, model } = this.deps;
    const { claim } = member;
    const sentMs = world.nowMs;
    const response = await this.#ask("heartbeat", ` by ${claim.memberId}`, (groups, group) => groups.heartbeat(group, claim));
    if (response.kind === "rejected") model.sawRejected(member, response.error.code);
    if (response.kind !== "value") return response;
    member.renewLease(sentMs);
    model.checkSoleHolder(member);
    return response;
  }

  /** The heartbeat of an incremental member. `isHandingOver` says that it still holds a unit that is not in its assignment. */
  async awaitAssignment(
    member: MemberModel,
    revision: number,
    isHandingOver: boolean,
    waitMs: number,
  ): Promise<ClientResponse<Assignment>> {
    const { world, model } = this.deps;
    const { claim } = member;
    const sentMs = world.nowMs;
    const held = { revision, holding: [...member.tenures.keys()], waitMs };
    const detail = ` by ${claim.memberId} at revision ${revision} with ${held.holding.join()}`;
    const response = await this.#ask("heartbeat", detail, (groups, group, signal) => groups.awaitAssignment(group, claim, held, signal));
    if (response.kind === "rejected") model.sawRejected(member, response.error.code);
    if (response.kind !== "value") return response;
    if (response.value.revision === revision && !isHandingOver) member.renewLease(sentMs);
    model.sawAssignment(member, response.value.units, sentMs);
    return response;
  }

  async leave({ claim, tenures }: MemberModel): Promise<void> {
    tenures.clear();
    await this.#ask("leave", ` by ${claim.memberId}`, (groups, group) => groups.leave(group, claim));
  }

  /** Commits the position of each tenure, which may have ended. */
  async commit(member: MemberModel, tenures: readonly Tenure[]): Promise<ClientResponse<void>> {
    const { world, model, catalog, options } = this.deps;
    const { claim } = member;
    const metadata = "x".repeat(options.metadataBytes);
    const commits = tenures.map(({ unit, streamId, position }) => ({ unit, streamId, position: position ?? 0, metadata }));
    const settlers = tenures.map((tenure) => model.beginCommit(member, tenure, tenure.position ?? 0));
    const detail = ` by ${claim.memberId} of ${commits.map(({ streamId, position }) => `${streamId}:${position}`).join()}`;
    const response = await this.#ask("commit", detail, (groups, group) => groups.commit(group, commits, claim));
    if (response.kind === "value") for (const settle of settlers) settle("acknowledged");
    if (response.kind !== "rejected") return response;
    const { code, message } = response.error;
    if (FENCING_ERRORS.has(code) || code === "not_found") for (const settle of settlers) settle("rejected");
    if (tenures.every((tenure) => member.tenures.get(tenure.streamId) === tenure)) model.sawRejected(member, code);
    else if (code === "conflict") world.trace.count("group commit for a former unit rejected");
    world.check(code !== "not_found" || tenures.some(({ streamId }) => catalog.isGone(streamId)), () => `commit of live units: ${message}`);
    return response;
  }

  /** Returns false if the request failed. */
  async offsets(): Promise<boolean> {
    const { world, model } = this.deps;
    const sentMs = world.nowMs;
    const response = await this.#ask("offsets", "", (groups, group) => groups.offsets(group, []));
    if (response.kind === "value") model.sawOffsets(response.value, sentMs);
    return response.kind === "value";
  }

  /** Reads and processes the next page of a unit. Continues at the oldest record if the position is trimmed. */
  async consume(tenure: Tenure, bounds: ReadBounds): Promise<void> {
    const { streamId, position } = tenure;
    let response = await this.#read(streamId, position ?? "start", bounds);
    if (response.kind === "rejected" && response.error.code === "offset_gone") response = await this.#read(streamId, "start", bounds);
    if (response.kind !== "value" || response.value.info.streamId !== streamId) return;
    this.deps.model.sawDelivered(tenure, response.value.from, response.value.next);
  }

  async #read(streamId: number, from: number | "start", bounds: ReadBounds): Promise<ClientResponse<ReadPage>> {
    const { client, streams, topics, catalog } = this.deps;
    const name = catalog.streamName(streamId);
    const segment = catalog.segment(streamId);
    if (name === null) return { kind: "unreachable" };
    if (segment === null) return streams.read(name, from, bounds, this.timeoutMs);
    const subject = { name, detail: ` from ${from}` };
    const response = await client.ask("segment read", subject, (service) => service.read({ name, from, ...bounds }), this.timeoutMs);
    if (response.kind !== "value" || response.value.info.streamId !== streamId) return response;
    for (const slice of response.value.slices)
      for (const record of slice.batch.records(slice.from).take(slice.to - slice.from)) topics.sawRecord(segment, record);
    return response;
  }

  /** If the client stops waiting, the node sees its connection close. */
  async #ask<T>(
    what: string,
    detail: string,
    operate: (groups: GroupService, group: string, signal: AbortSignal) => Promise<T>,
    timeoutMs = this.timeoutMs,
  ): Promise<ClientResponse<T>> {
    const { client, model } = this.deps;
    const connection = new AbortController();
    const reached: Serving[] = [];
    const serve = (serving: Serving): Promise<T> => {
      reached.push(serving);
      return operate(serving.groups, model.name, connection.signal);
    };
    const subject = { name: groupStreamName(model.name), detail };
    const response = await client.ask(`group ${what}`, subject, (_service, _topics, serving) => serve(serving), timeoutMs);
    if (response.kind === "lost") reached.at(-1)?.process.deliver(() => connection.abort());
    return response;
  }
}
