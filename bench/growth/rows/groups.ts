/** The rows of consumer groups and subscriptions. */
import { SAMPLED_MAX } from "../../../src/node/admin/metrics/coordinator-sampler.ts";
import { UNCROWDED_GROUPS_MAX } from "../../../src/services/groups/catalog/directory.ts";
import { claim, finish } from "../../lib/wakes.ts";
import { jsonRequest } from "../../topics/requests.ts";
import type { Row } from "../row.ts";
import type { Trial } from "../trial.ts";
import { createTopic, Deliveries, inParallel, inTurn, keyedRecord, range, scatter, TOPIC } from "../work.ts";

/** The longest that is allowed, so that few heartbeats are counted. */
const SESSION_TIMEOUT_MS = 300_000;

export const GROUP_ROWS: readonly Row[] = [
  {
    name: "partitions: live group",
    unit: "record",
    size: 10,
    measuresIdle: true,
    async run(trial, partitions) {
      const topic = await createTopic(trial, partitions);
      const deliveries = await startMembers(trial, 1);
      // The member first reads each partition once, in order.
      await deliveries.inRounds(1, 1, (key) => topic.partition(partitions - 1).append(keyedRecord(key)));
      await trial.measure(() => deliveries.inRounds(100, 1, (key) => topic.append(keyedRecord(key))));
    },
    check: { size: 100, limits: { requests: 8, pages: 4, streams: 0 } },
  },
  {
    name: "group members: records",
    unit: "record",
    size: 2,
    measuresIdle: true,
    async run(trial, members) {
      const topic = await createTopic(trial, Math.max(members, 64));
      const deliveries = await startMembers(trial, members);
      await trial.measure(() => deliveries.inRounds(50, 1, (key) => topic.append(keyedRecord(key))));
    },
    check: { size: 16, limits: { walBytes: 1000, commands: 0.5, streams: 0 } },
  },
  {
    name: "group members: rebalances",
    unit: "member that joins and leaves",
    size: 2,
    async run(trial, members) {
      await createTopic(trial, members + 1);
      await startMembers(trial, members);
      const group = trial.client.group("billing");
      await trial.measure(() => inTurn(10, () => Array.fromAsync(group.consume([TOPIC], { live: "off" }))));
    },
    check: { size: 16, limits: { walBytes: 6000, commands: 0.5, streams: 0 } },
  },
  {
    name: "groups",
    unit: "record read and committed",
    size: 50,
    measuresIdle: true,
    async run(trial, groups) {
      const { client, node } = trial;
      await client.stream(TOPIC).create();
      await inParallel(groups, (index) => client.group(`group-${index}`).commit({ [TOPIC]: 0 }));
      await client.stream(TOPIC).append(keyedRecord(0));
      await untilGroupsAreMarked(trial, groups);
      await node.restart();
      // The node soon loads the groups to sample their lag. Chance would decide how much of that falls into the work.
      const sampledCount = Math.min(groups, SAMPLED_MAX);
      await trial.until("the groups are sampled", async () => (await node.metrics()).value("pico_open_streams") >= sampledCount);
      const options = { live: "off", sessionTimeoutMs: SESSION_TIMEOUT_MS } as const;
      const catchUp = (index: number) => Array.fromAsync(client.group(`group-${scatter(index, groups)}`).consume([TOPIC], options));
      await trial.measure(() => inParallel(50, catchUp));
    },
    check: {
      size: 300,
      limits: { writtenBytes: 500, walBytes: 1500, streams: 0 },
      limitsAboveIdle: { requests: 12, gets: 1, commands: 4 },
    },
  },
  {
    name: "subscriptions",
    unit: "new stream and its wake",
    size: 50,
    measuresIdle: true,
    async run(trial, tenants) {
      await trial.client.stream("/wakes").create({ contentType: "application/json" });
      await inParallel(tenants, (tenant) => subscribe(trial, tenant));
      await trial.node.restart();
      await trial.until("all are loaded", async () => (await trial.node.metrics()).value("pico_subscriptions") === tenants);
      await trial.measure(() => inTurn(25, (index) => wakeWorker(trial, scatter(index, tenants), index)));
    },
    check: { size: 100, limits: { requests: 8, walBytes: 3000, commands: 3, streams: 1 } },
  },
];

/** Resolves once every member holds its share of the topic. */
async function startMembers(trial: Trial, members: number): Promise<Deliveries> {
  const deliveries = new Deliveries(trial);
  for (const _member of range(members)) {
    const group = trial.newClient().group("billing");
    trial.inBackground(async (signal) => {
      for await (const { records } of group.consume([TOPIC], { signal, sessionTimeoutMs: SESSION_TIMEOUT_MS }))
        deliveries.add(records.length);
    });
  }
  await trial.until("the group exists", async () => (await Array.fromAsync(trial.client.listGroups())).length > 0);
  await trial.until("the group is stable", async () => {
    const group = await trial.client.group("billing").describe();
    return group.state === "Stable" && group.members.filter(({ assignment }) => assignment.length > 0).length === members;
  });
  return deliveries;
}

function subscriptionUrl({ node }: Trial, tenant: number): string {
  return `${node.url("durableStreams")}/__ds/subscriptions/tenant-${tenant}`;
}

async function subscribe(trial: Trial, tenant: number): Promise<void> {
  const settings = { type: "pull-wake", pattern: `tenants/${tenant}/*`, wake_stream: "wakes", lease_ttl_ms: 600_000 };
  await trial.until("the subscription is created", async () => {
    const response = await fetch(subscriptionUrl(trial, tenant), jsonRequest("PUT", settings));
    const text = await response.text();
    if (!response.ok && response.status !== 503) throw new Error(`a subscription was rejected with ${response.status}: ${text}`);
    return response.ok;
  });
}

/** Writes to a new stream of the tenant, and handles the wake, which is record `index` of the wake stream. */
async function wakeWorker(trial: Trial, tenant: number, index: number): Promise<void> {
  const stream = trial.client.stream(`/tenants/${tenant}/${index}`);
  await stream.create();
  await stream.append(keyedRecord(index));
  await trial.client.stream("/wakes").read({ from: index, wait: true });
  const url = subscriptionUrl(trial, tenant);
  await finish(url, await claim(url));
}

/** A timer marks the groups, and a restarted node marks those that it has missed. Their number would differ from run to run. */
async function untilGroupsAreMarked(trial: Trial, groups: number): Promise<void> {
  if (groups <= UNCROWDED_GROUPS_MAX) return;
  await trial.until("every group has its mark", () => {
    const marks = trial.node.commands().filter((command) => command.type === "set_options");
    return new Set(marks.map(({ scopeId }) => scopeId)).size >= groups;
  });
}
