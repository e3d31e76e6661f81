/** Child jobs. One parent has a call that has ended, and one that is half done. Another parent waits for its only child. */
import { expect } from "bun:test";
import { eventually } from "../../../support/eventually.ts";
import { WAIT_MS_MAX } from "../checkout.ts";
import { call, type FixtureNode } from "../fixture/node.ts";
import type { Feature } from "./feature.ts";
import { LEASE_MS, queueUrl, receiveAtLeast, receiveOne, settle, snapshotQueue, succeed } from "./queues.ts";
import { type Delivery, snooze, startJob } from "./steps.ts";

const ENDS = [
  { name: "ended", value: { index: 0, end: { type: "dead", error: "hopeless" } } },
  { name: "ended", value: { index: 1, end: { type: "removed", outcome: "cancelled" } } },
  { name: "open", value: { index: 0, end: { type: "result", value: "früh" } } },
  { name: "open", value: { index: 1, end: { type: "result", value: "late" } } },
];

interface StepPage {
  readonly next: number;
  readonly steps: readonly { readonly type: string }[];
}

function readSteps(node: FixtureNode, name: string, { ref }: Delivery): Promise<StepPage> {
  return call<StepPage>("GET", `${queueUrl(node, name)}/messages/${ref}/steps`);
}

async function startChild(url: string, parent: Delivery, id: string): Promise<Delivery> {
  await call("POST", `${url}/messages`, { body: id, id, output: true, headers: [{ name: "pico-parent", value: parent.ref }] });
  const { ref, receipt } = await receiveOne(url);
  return { ref, receipt };
}

async function storeCall(
  node: FixtureNode,
  name: string,
  parent: Delivery,
  callName: string,
  children: readonly Delivery[],
): Promise<void> {
  const refs = children.map(({ ref }) => ref);
  const digests = refs.map((_, index) => String(index).repeat(12));
  const step = { type: "call", name: callName, value: { queue: `${name}-children`, refs, digests } };
  const request = { receipt: parent.receipt, from: (await readSteps(node, name, parent)).next, step };
  expect(await call("POST", `${queueUrl(node, name)}/messages/${parent.ref}/steps`, request)).toMatchObject({ stored: true });
}

/** Waits until the parent has the first `count` of `ENDS`. */
async function expectEnds(node: FixtureNode, name: string, parent: Delivery, count: number): Promise<void> {
  const readEnds = async (): Promise<object[]> => (await readSteps(node, name, parent)).steps.filter(({ type }) => type === "ended");
  await eventually(`the parent has ${count} ends`, async () => (await readEnds()).length >= count, WAIT_MS_MAX);
  expect(await readEnds()).toMatchObject(ENDS.slice(0, count));
}

/** Workers hold the receipts of the two children that still run. */
export const childJobs: Feature<Record<"parent" | "late" | "otherParent" | "onlyChild", Delivery>> = {
  async write(node, name) {
    const url = queueUrl(node, name);
    const childrenUrl = queueUrl(node, `${name}-children`);
    for (const each of [url, childrenUrl]) await call("PUT", each, { leaseMs: LEASE_MS });
    const parent = await startJob(url, "parent", []);
    const dead = await startChild(childrenUrl, parent, "dead");
    const cancelled = await startChild(childrenUrl, parent, "cancelled");
    await storeCall(node, name, parent, "ended", [dead, cancelled]);
    await snooze(url, parent.receipt);
    await settle(childrenUrl, { reject: [{ receipt: dead.receipt, error: "hopeless" }] });
    await expectEnds(node, name, parent, 1);
    await call("DELETE", `${childrenUrl}/messages/${cancelled.ref}`);

    const early = await startChild(childrenUrl, parent, "early");
    const late = await startChild(childrenUrl, parent, "late");
    for (const woken of await receiveAtLeast(url, 1)) {
      await storeCall(node, name, woken, "open", [early, late]);
      await snooze(url, woken.receipt);
    }
    await succeed(childrenUrl, early, "früh");
    await expectEnds(node, name, parent, 3);

    // The children's queue stores the parent of a redriven child, to keep that child's result.
    await call("POST", `${childrenUrl}/redrive`);
    for (const redriven of await receiveAtLeast(childrenUrl, 1)) await succeed(childrenUrl, redriven, "redriven");

    const otherParent = await startJob(url, "other parent", []);
    const onlyChild = await startChild(childrenUrl, otherParent, "only");
    await storeCall(node, name, otherParent, "open", [onlyChild]);
    await snooze(url, otherParent.receipt);
    return { parent, late, otherParent, onlyChild };
  },

  async condense(node, name) {
    for (const queue of [name, `${name}-children`]) await snapshotQueue(node, queue);
  },

  read(node, name, { parent, otherParent }) {
    return Promise.all([parent, otherParent].map((each) => readSteps(node, name, each)));
  },

  async resume(node, name, { parent, late, otherParent, onlyChild }) {
    const url = queueUrl(node, name);
    const childrenUrl = queueUrl(node, `${name}-children`);
    await call("DELETE", `${url}/messages/${otherParent.ref}`);
    const isCancelled = async (): Promise<boolean> =>
      (await call<{ outcome?: string }>("GET", `${childrenUrl}/messages/${onlyChild.ref}`)).outcome === "cancelled";
    await eventually("the child is cancelled with its parent", isCancelled, WAIT_MS_MAX);

    await succeed(childrenUrl, late, "late");
    expect(await receiveAtLeast(url, 1)).toMatchObject([{ ref: parent.ref }]);
    await expectEnds(node, name, parent, 4);
  },
};
