/** What a queue stores about the finished jobs in its source: those that it has thinned out, and those that it keeps for a group. */
import { expect } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../checkout.ts";
import { DAY_MS } from "../fixture/clock.ts";
import { appendBatch, call, create, type FixtureNode, readBodies } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { commit, FILLER_COMMITS, LONG_METADATA, type Member } from "./groups.ts";
import { deliveries, LEASE_MS, queueUrl, receiveAtLeast, receiveOne, send, settle, snapshotQueue } from "./queues.ts";
import { compaction } from "./topics.ts";

/** A pass must remove at least 100 records. */
const THINNED_JOBS = 120;
const SLEEPERS = ["first delayed #1", "first snoozed #1", "second delayed #1", "second snoozed #1"];
/** A queue stores a hold at its first trim after two minutes, and trims every 10 s. */
const HOLD_STORED_AFTER_MS = 135_000;
const POLL_MS = 500;

async function finishJobs(node: FixtureNode, name: string, count: number): Promise<void> {
  const url = queueUrl(node, name);
  await appendBatch(`${node.pico}/${name}`, Array(count).fill({ body: "finished" }));
  await settle(url, { ack: (await receiveAtLeast(url, count)).map(({ receipt }) => receipt) });
}

/** Adds two sleepers, and waits until the finished jobs between them are gone. */
async function thinBetweenSleepers(node: FixtureNode, name: string, label: string): Promise<void> {
  const url = queueUrl(node, name);
  await send(node, name, `${label} delayed`, { "pico-delay-ms": String(DAY_MS) });
  await finishJobs(node, name, THINNED_JOBS);
  await send(node, name, `${label} snoozed`);
  await settle(url, { snooze: [{ receipt: (await receiveOne(url)).receipt, delayMs: DAY_MS }] });

  // A pass reaches only uploaded records, and compaction makes the node upload its WAL.
  await compaction.write(node, `${name}-${label}`);
  await compaction.condense?.(node, `${name}-${label}`);
  const isThinned = async (): Promise<boolean> => !(await readBodies(`${node.pico}/${name}`)).includes("finished");
  await eventually(`${name} is thinned`, isThinned, WAIT_MS_MAX, POLL_MS);
}

/** The first pass is in the snapshot of the metadata, and the second in the command log. */
export const thinning: Feature = {
  isSlow: true,

  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS });
    await thinBetweenSleepers(node, name, "first");
  },

  condense: snapshotQueue,

  afterSnapshot(node, name) {
    return thinBetweenSleepers(node, name, "second");
  },

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}`);
  },

  async resume(node, name) {
    const url = queueUrl(node, name);
    const { messages } = await call<{ messages: { ref: string }[] }>("GET", `${url}/messages?state=delayed`);
    for (const { ref } of messages) await call("POST", `${url}/messages/${ref}/retry`);
    expect(deliveries(await receiveAtLeast(url, SLEEPERS.length))).toEqual(SLEEPERS);
    expect(await call("GET", url)).toMatchObject({ ready: 0, lost: 0, succeeded: 2 * THINNED_JOBS });
  },

  async afterYears(node, name) {
    expect(deliveries(await receiveAtLeast(queueUrl(node, name), SLEEPERS.length))).toEqual(SLEEPERS);
  },
};

/** A member joins the group, does its work and leaves. */
async function visit({ pico }: FixtureNode, group: string, stream: string, work?: (member: Member) => Promise<void>): Promise<void> {
  const url = `${pico}/_groups/${group}/members`;
  const { memberId, generation } = await call<Member>("POST", url, { subscription: [stream], sessionTimeoutMs: 300_000 });
  await work?.({ memberId, generation });
  await call("DELETE", `${url}/${memberId}`);
}

async function describeHold(node: FixtureNode, name: string): Promise<{ readonly idleMs: number }> {
  return (await call<{ slowestReader?: { idleMs: number } }>("GET", queueUrl(node, name))).slowestReader ?? { idleMs: 0 };
}

/** A group has read one of three finished jobs. */
export const holds: Feature = {
  isSlow: true,

  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS });
    await visit(node, name, `/${name}`, async (member) => {
      await finishJobs(node, name, 3);
      await commit(node, name, member, { [`/${name}`]: { position: 1 } });
    });
    const isStored = async (): Promise<boolean> => (await describeHold(node, name)).idleMs >= HOLD_STORED_AFTER_MS;
    await eventually(`${name} has stored its hold`, isStored, HOLD_STORED_AFTER_MS + WAIT_MS_MAX, POLL_MS);
  },

  async read(node, name) {
    const hold = await describeHold(node, name);
    expect(hold).toMatchObject({ kind: "group", name, messages: 2 });
    // A queue that could not read its hold would start to wait again.
    expect(hold.idleMs).toBeGreaterThanOrEqual(HOLD_STORED_AFTER_MS);
    return call<object>("GET", `${node.pico}/${name}?seq=1`);
  },

  /** A restore makes the hold void, but the group's records stay. */
  async afterRestore({ pico }, name) {
    expect(await call("GET", `${pico}/_groups/${name}/offsets`)).toMatchObject({ offsets: { [`/${name}`]: { position: 1 } } });
    expect(await readBodies(`${pico}/${name}?seq=1`)).toEqual(["finished", "finished"]);
  },
};

/** Only an earlier member of the group has subscribed to the queue's source, and it has committed nothing. */
export const formerGroupNames: Feature = {
  async write(node, name) {
    await call("PUT", queueUrl(node, name), { leaseMs: LEASE_MS });
    await create(`${node.pico}/${name}-other`);
    await visit(node, name, `/${name}`);
    await visit(node, name, `/${name}-other`);
    await finishJobs(node, name, 1);
  },

  condense(node, name) {
    const offsets = { [`/${name}-other`]: { position: 0, metadata: LONG_METADATA } };
    return visit(node, name, `/${name}-other`, async (member) => {
      for (let count = 0; count < FILLER_COMMITS; count++) await commit(node, name, member, offsets);
    });
  },

  read({ pico }, name) {
    return call<object>("GET", `${pico}/${name}?seq=0`);
  },

  async resume(node, name) {
    // This loads the group, for which a purge would wait only briefly.
    await call("GET", `${node.pico}/_groups/${name}`);
    expect(await call("POST", `${queueUrl(node, name)}/purge?readers=true`)).toMatchObject({ readers: [{ kind: "group", name }] });
  },
};
