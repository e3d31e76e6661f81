/** A rerun from a failure is refused if it keeps an earlier step, and forgets a later one that may have undone it. */
import { expect, test } from "bun:test";
import { HOUR_MS, PayloadCluster } from "../../payloads/payload-cluster.ts";
import { JobRequests } from "../job-requests.ts";
import { Family } from "../workflows/children/family.ts";
import { deadJob, kill, recordsOf, rerun, step } from "./dead-jobs.ts";

const ERROR = { attempt: 1, error: { name: "Error", message: "no" } };
const failed = (name: string, marks: object = {}) => ({ type: "failed", name, value: ERROR, ...marks });
const wait = (name: string, type = "wait") => [
  { type, name, ms: HOUR_MS },
  { type: "elapsed", name },
];
const REFUNDED = [step("check"), step("charge"), failed("ship"), step("refund")];

async function needsForce(queue: JobRequests, ref: string, from: string): Promise<boolean> {
  const preview = await queue.call("GET", `/messages/${ref}/rerun?from=${from}`);
  const { status } = await queue.fetch("POST", `/messages/${ref}/rerun`, { from });
  expect(status).toBe(preview.needsForce ? 400 : 200);
  return preview.needsForce === true;
}

test("the refusal names the steps and the option, changes nothing, and the option confirms", async () => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { ref } = await deadJob(queue, REFUNDED);
  const refusal = await queue.errorOf("POST", `/messages/${ref}/rerun`, { from: "ship" });
  expect(refusal).toMatch(/^400 .* after "ship" failed.* keep "check", "charge", and forget "refund"; .* confirm with force/);
  expect(await queue.call("GET", "")).toMatchObject({ ready: 0, dead: 1 });
  expect(await recordsOf(queue, await rerun(queue, ref, { from: "ship", force: true }))).toEqual(["step check", "step charge"]);
});

test.each([
  [true, "from a sleep just before the failure", [step("charge"), ...wait("nap", "sleep"), failed("ship"), step("refund")], "nap"],
  [true, "from a step around the failure", [step("charge"), failed("ship", { outer: "send" }), failed("send"), step("refund")], "send"],
  [true, "from a wait that has timed out", [step("charge"), ...wait("approval"), step("refund")], "approval"],
  [true, "if the refund has failed too", [step("charge"), failed("ship"), failed("refund")], "ship"],
  [true, "from a step between the charge and the failure", [step("charge"), step("label"), failed("ship"), step("refund")], "label"],
  [true, "from the undone step, since the one before may be undone too", REFUNDED, "charge"],
  [false, "from the first step", REFUNDED, "check"],
  [false, "from the refund, which keeps the failure", REFUNDED, "refund"],
  [false, "that keeps no step", [failed("ship"), step("notify")], "ship"],
  [false, "that forgets no later step", [step("charge"), failed("ship"), ...wait("nap", "sleep")], "ship"],
  [false, "that forgets only the step around the failure", [step("charge"), failed("ship", { outer: "send" }), failed("send")], "ship"],
  [false, "from a step that has succeeded", [step("download"), step("parse"), step("store")], "parse"],
  [false, "from a sleep", [step("charge"), ...wait("nap", "sleep"), step("ship")], "nap"],
])("force is needed: %p, for a rerun %s", async (expected, _, records, from) => {
  await using cluster = new PayloadCluster();
  const queue = await JobRequests.create(cluster);
  const { ref } = await deadJob(queue, records);
  expect(await needsForce(queue, ref, from)).toBe(expected);
});

test.each([
  ["has died", async ({ children }) => kill(children, await children.receiveOne()), 0],
  ["was cancelled", ({ children }, child) => children.cancel(child), 0],
  ["is late", async () => {}, 1],
])("a rerun from a call needs force if the job has refunded because the child %s", async (_, fail, openCount) => {
  await using family = await Family.create();
  const parent = await family.startParent();
  await family.store(parent, step("charge"));
  const child = await family.sendChild(parent);
  await family.store(parent, family.callOf([child], "ship"));
  await fail(family, child);
  await family.untilOpen(parent, openCount);
  if (openCount > 0) for (const record of wait("deadline", "sleep")) await family.store(parent, record);
  await family.store(parent, step("refund"));
  await kill(family.parents, parent);
  expect(await needsForce(family.parents, parent.ref, "ship")).toBe(true);
});
