/** A member with `group.protocol=consumer`. Like real clients, it sends only what has changed. */
import type { RequestBody } from "../../../../src/api/kafka/wire/frames.ts";
import type { ConsumerGroupHeartbeatResponseTopicPartitions } from "../../../../src/api/kafka/wire/messages.ts";
import type { Sparse } from "../../../../src/api/kafka/wire/schema.ts";
import { errorName, GroupClient } from "./group-client.ts";

export type HeartbeatFields = Sparse<RequestBody<"ConsumerGroupHeartbeat">>;

export class ConsumerClient extends GroupClient {
  override memberId: string = crypto.randomUUID();
  assignment: readonly ConsumerGroupHeartbeatResponseTopicPartitions[] = [];
  intervalMs = 0;

  get partitions(): number[] {
    return this.assignment.flatMap(({ partitions }) => partitions);
  }

  /** Returns the error's name, and remembers the epoch and the assignment. */
  async beat(fields: HeartbeatFields = {}): Promise<string> {
    const { groupId, memberId, generationId: memberEpoch, groupInstanceId: instanceId } = this;
    const response = await this.connection.request("ConsumerGroupHeartbeat", 1, { groupId, memberId, memberEpoch, instanceId, ...fields });
    if (response.errorCode === 0) {
      this.generationId = response.memberEpoch;
      this.intervalMs = response.heartbeatIntervalMs;
      this.assignment = response.assignment?.topicPartitions ?? this.assignment;
    }
    return errorName(response.errorCode);
  }

  enter(fields: HeartbeatFields = {}): Promise<string> {
    return this.beat({ memberEpoch: 0, rebalanceTimeoutMs: 300_000, subscribedTopicNames: [this.topic], topicPartitions: [], ...fields });
  }

  /** Reports that it holds its latest assignment. */
  report(): Promise<string> {
    return this.beat({ topicPartitions: this.assignment });
  }

  async describeConsumers() {
    return (await this.connection.request("ConsumerGroupDescribe", 1, { groupIds: [this.groupId] })).groups[0];
  }
}

/** Enough rounds for a partition to be revoked, released, granted and reported. */
export async function settle(...members: ConsumerClient[]): Promise<void> {
  for (let round = 0; round < 4; round++) for (const member of members) await member.report();
}
