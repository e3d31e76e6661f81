/** One connection's requests about one group. Results have the error's name in `error`. */
import { encodeConsumerMessage } from "../../../../src/api/kafka/wire/consumer-protocol.ts";
import { ERROR_CODES } from "../../../../src/api/kafka/wire/errors.ts";
import type { RequestBody } from "../../../../src/api/kafka/wire/frames.ts";
import type { Int64, Sparse } from "../../../../src/api/kafka/wire/schema.ts";
import { eventually } from "../../../support/eventually.ts";
import type { RawKafkaClient } from "../support/raw-client.ts";

type Fields<Api extends "JoinGroup" | "SyncGroup" | "Heartbeat" | "OffsetCommit"> = Sparse<RequestBody<Api>>;

const ERROR_NAMES = new Map<number, string>(Object.entries(ERROR_CODES).map(([name, code]) => [code, name]));

export function errorName(code: number | undefined): string {
  return ERROR_NAMES.get(code ?? Number.NaN) ?? `no error code: ${code}`;
}

function named<Body extends { readonly errorCode: number }>(body: Body | undefined) {
  if (body === undefined) throw new Error("the response has no entry");
  return { ...body, error: errorName(body.errorCode) };
}

export function subscriptionTo(...topics: string[]): Uint8Array {
  return encodeConsumerMessage("ConsumerProtocolSubscription", 0, { topics });
}

export class GroupClient {
  memberId = "";
  generationId = -1;
  groupInstanceId: string | null = null;

  constructor(
    public connection: RawKafkaClient,
    readonly groupId: string,
    readonly topic: string,
  ) {}

  get #claim() {
    const { groupId, memberId, generationId, groupInstanceId } = this;
    return { groupId, memberId, generationId, groupInstanceId };
  }

  async find() {
    return named((await this.connection.request("FindCoordinator", 4, { coordinatorKeys: [this.groupId] })).coordinators[0]);
  }

  /** Sends one request, and remembers the id and the generation. */
  async joinOnce(fields: Fields<"JoinGroup"> = {}, version = 9) {
    const timeouts = { sessionTimeoutMs: 300_000, rebalanceTimeoutMs: 300_000 };
    const offer = { protocolType: "consumer", protocols: [{ name: "range", metadata: subscriptionTo(this.topic) }] };
    const joined = named(await this.connection.request("JoinGroup", version, { ...this.#claim, ...timeouts, ...offer, ...fields }));
    if (joined.error === "NONE" || joined.error === "MEMBER_ID_REQUIRED") this.memberId = joined.memberId;
    if (joined.error === "NONE") this.generationId = joined.generationId;
    return joined;
  }

  async join(fields: Fields<"JoinGroup"> = {}, version = 9) {
    const joined = await this.joinOnce(fields, version);
    return joined.error === "MEMBER_ID_REQUIRED" ? this.joinOnce(fields, version) : joined;
  }

  assignmentOf(partitions: readonly number[]): Uint8Array {
    return encodeConsumerMessage("ConsumerProtocolAssignment", 0, { assignedPartitions: [{ topic: this.topic, partitions }] });
  }

  async sync(shares: readonly (readonly [GroupClient, number[]])[] = [], fields: Fields<"SyncGroup"> = {}, version = 4) {
    const assignments = shares.map(([{ memberId }, partitions]) => ({ memberId, assignment: this.assignmentOf(partitions) }));
    return named(await this.connection.request("SyncGroup", version, { ...this.#claim, assignments, ...fields }));
  }

  /** Becomes the only member, with both partitions. */
  async start(): Promise<this> {
    const errors = [(await this.join()).error, (await this.sync([[this, [0, 1]]])).error];
    if (errors.some((error) => error !== "NONE")) throw new Error(`cannot start a member: ${errors}`);
    return this;
  }

  async heartbeat(fields: Fields<"Heartbeat"> = {}): Promise<string> {
    return errorName((await this.connection.request("Heartbeat", 4, { ...this.#claim, ...fields })).errorCode);
  }

  async awaitHeartbeat(error: string): Promise<void> {
    await eventually(`a heartbeat gets ${error}`, async () => (await this.heartbeat()) === error);
  }

  async leave(): Promise<string> {
    return errorName((await this.connection.request("LeaveGroup", 2, this.#claim)).errorCode);
  }

  /** Takes offsets by partition, and returns an error for each. */
  async commit(offsets: Record<number, Int64>, committedMetadata: string | null = null, fields: Fields<"OffsetCommit"> = {}) {
    const partitions = Object.entries(offsets).map(([index, committedOffset]) => ({
      partitionIndex: Number(index),
      committedOffset,
      committedMetadata,
    }));
    const body = { ...this.#claim, generationIdOrMemberEpoch: this.generationId, topics: [{ name: this.topic, partitions }], ...fields };
    const { topics } = await this.connection.request("OffsetCommit", 8, body);
    const results = topics.flatMap((topic) => topic.partitions).sort((left, right) => left.partitionIndex - right.partitionIndex);
    return results.map(({ errorCode }) => errorName(errorCode)).join();
  }

  /** Null asks for all. Returns `topic/partition=offset:metadata` for each, or the error. */
  async offsets(partitionIndexes: readonly number[] | null = null): Promise<string> {
    const topics = partitionIndexes === null ? null : [{ name: this.topic, partitionIndexes }];
    const group = named((await this.connection.request("OffsetFetch", 8, { groups: [{ groupId: this.groupId, topics }] })).groups[0]);
    if (group.error !== "NONE") return group.error;
    const lines = group.topics.flatMap(({ name, partitions }) =>
      partitions.map((each) =>
        each.errorCode === 0 ? `${name}/${each.partitionIndex}=${each.committedOffset}:${each.metadata}` : errorName(each.errorCode),
      ),
    );
    return lines.sort().join();
  }

  async deleteOffset(partitionIndex: number): Promise<string> {
    const topics = [{ name: this.topic, partitions: [{ partitionIndex }] }];
    const response = await this.connection.request("OffsetDelete", 0, { groupId: this.groupId, topics });
    return errorName(response.errorCode || response.topics[0]?.partitions[0]?.errorCode);
  }

  async describe() {
    return named((await this.connection.request("DescribeGroups", 5, { groups: [this.groupId] })).groups[0]);
  }

  /** This group's entry in the list. */
  async listed(filters: Sparse<RequestBody<"ListGroups">> = {}) {
    return (await this.connection.request("ListGroups", 5, filters)).groups.find(({ groupId }) => groupId === this.groupId);
  }

  async delete(): Promise<string> {
    return errorName((await this.connection.request("DeleteGroups", 2, { groupsNames: [this.groupId] })).results[0]?.errorCode);
  }
}
