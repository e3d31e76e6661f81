/**
 * The ways in which the model arranges queues. The queue under test is "jobs". "twin" shares its source, and "letters" reads its dead
 * letters.
 *
 * Durations lie between the moments at which steps run, so that the few seconds of a restart never decide whether one has run out.
 * Steps run shortly after a full hour. Leases, delays and windows end at a quarter past, and retention at a quarter to.
 */
import { AMPLE_BUDGETS } from "../../../../src/domain/memory/memory-budgets.ts";
import { succeeded } from "./api.ts";
import { FINISHED_STREAMS } from "./finished/rules.ts";

export const HOUR_MS = 3_600_000;
export const SHORT_MS = 0.25 * HOUR_MS;
export const LONG_MS = 1.25 * HOUR_MS;
export const VERY_LONG_MS = 4.25 * HOUR_MS;
const RETENTION_MS = 2.75 * HOUR_MS;
/** A queue does its upkeep, such as trimming, every 10 s. */
export const UPKEEP_MS = 11_000;
/** No lease ends in the first 3 s after a queue is loaded. */
export const LEASE_GRACE_MS = 4000;

const SETTINGS = { leaseMs: SHORT_MS, backoffMs: SHORT_MS, backoffMaxMs: SHORT_MS, deduplicationMs: LONG_MS, attemptsMax: 2 };

/**
 * - `source`: "own" if the queue creates it, or an existing "stream" or "topic".
 * - `twin`: whether "twin" appends its dead letters to the same stream.
 * - `letters`: how "letters" reads the dead letters. It "trims" or "keeps" them, or a RedrivePolicy names it ("policy"). With "late", it
 *   trims them too, but is only created by a step, with `start: "now"`.
 * - `forgets`: "jobs" remembers no outcomes, as if many other jobs ended after each.
 * - `historyMax`: it remembers only this many.
 * - `group`: "jobs" trims its source, whoever has created that, and random steps include those of a consumer group on it.
 * - `losesResponses`: most random sends use the real client, and many of those lose their responses.
 * - `thins`: "jobs" trims its source, the node thins that as soon as it can, and random steps leave finished jobs behind sleepers.
 * - `finished`: all queues append their finished jobs to one "stream" or "topic". With "off", only a step turns that on.
 * - `calls`: there is also a queue "children", and random steps call jobs in it and in "jobs".
 *
 * `wanted` may name one of the last two, which the set-up then has. `fair/random-steps.ts` adds these:
 *
 * - `fair`: the order of deliveries is checked. With "on", all queues but "twin" are fair. With "off", only a step makes one fair.
 * - `failsOver`: there are three nodes.
 * - `entriesPerKey`: beyond this many, a queue defers the jobs of a key that must wait.
 */
export function randomSetUp(random, wanted = undefined) {
  const setUp = { source: random.pick(["own", "own", "stream", "topic"]) };
  if (random.below(3) === 0) setUp.ordered = true;
  if (random.below(5) === 0) setUp.twin = random.pick(["own letters", "shared letters"]);
  if (random.below(5) === 0) setUp.retention = true;
  if (random.below(2) === 0) setUp.letters = random.pick(["trims", "trims", "keeps", "policy", "late"]);
  if (random.below(6) === 0) setUp.forgets = true;
  else if (random.below(4) === 0) setUp.historyMax = 2;
  if (random.below(4) === 0) setUp.group = true;
  if (random.below(4) === 0) setUp.losesResponses = true;
  if (random.below(3) === 0) setUp.thins = true;
  if (random.below(3) === 0 || wanted === "finished") setUp.finished = random.pick(["stream", "stream", "topic", "off"]);
  if (random.below(4) === 0 || wanted === "calls") setUp.calls = true;
  // Retention would end a parent and its children in an order that the model cannot know.
  if (setUp.calls) delete setUp.retention;
  // SQS asks that both queues be of one kind.
  if (setUp.letters === "policy") delete setUp.ordered;
  return setUp;
}

export function budgetsOf({ inlineBytes = AMPLE_BUDGETS.inlineBytes }) {
  return { ...AMPLE_BUDGETS, inlineBytes };
}

export async function arrange(session) {
  const { setUp, node, world } = session;
  const partitions = setUp.source === "topic" ? 2 : null;
  world.watch("/jobs", { partitions, retentionMs: setUp.retention ? RETENTION_MS : Number.POSITIVE_INFINITY });
  if (setUp.finished === "topic") {
    succeeded("create", await node.request("PUT", FINISHED_STREAMS[0], undefined, { "pico-partitions": "2" }));
    world.watch(FINISHED_STREAMS[0], { partitions: 2 });
  }
  if (setUp.finished) world.watch(FINISHED_STREAMS[0]);
  if (setUp.calls) await createQueue(session, "children");
  if (setUp.letters !== undefined && setUp.letters !== "late") await createQueue(session, "letters");
  await createQueue(session, "jobs");
  if (setUp.twin) await createQueue(session, "twin");
  await node.settle();
}

/** Also creates the source, unless the queue does that. */
export async function createQueue(session, name) {
  const { setUp, node, world } = session;
  const api = session.api(name);
  if (name === "jobs" && setUp.source !== "own") {
    const kind = setUp.source === "topic" ? { "pico-partitions": "2" } : {};
    const { status } = await node.request("HEAD", "/jobs");
    if (status === 404) succeeded("create", await node.request("PUT", "/jobs", undefined, kind));
  }
  const finishedJobs = ["stream", "topic"].includes(setUp.finished) ? FINISHED_STREAMS[0] : undefined;
  const fair = setUp.fair === "on" && name !== "twin" ? true : undefined;
  const queue = world.addQueue(name, await api.call("PUT", "", { ...SETTINGS, finishedJobs, fair, ...settingsOf(setUp, name) }));
  if (name !== "jobs") return;
  if (setUp.retention) {
    succeeded("configure", await node.request("PATCH", "/_streams/jobs", { retentionMs: RETENTION_MS }));
    queue.settings = { ...queue.settings, trim: settingsOf(setUp, name).trim === true };
    world.streams.get("/jobs").isLeftToRetention = !queue.settings.trim;
  }
  if (setUp.letters === "policy") {
    const RedrivePolicy = JSON.stringify({ deadLetterTargetArn: session.api("letters").arn, maxReceiveCount: SETTINGS.attemptsMax });
    await api.sqs("SetQueueAttributes", { Attributes: { RedrivePolicy } });
    queue.settings = await api.call("GET", "");
    queue.hasRedrivePolicy = true;
  }
}

function settingsOf(setUp, name) {
  if (name === "jobs")
    return { ordered: setUp.ordered === true, historyMax: setUp.forgets ? 0 : setUp.historyMax, trim: setUp.group ?? setUp.thins };
  if (name === "children") return { historyMax: setUp.forgets ? 0 : undefined };
  if (name === "twin") return { source: "/jobs", deadLetters: setUp.twin === "shared letters" ? "/jobs/dead" : "/twin-dead" };
  if (setUp.letters === "policy") return {};
  return { source: "/jobs/dead", trim: setUp.letters !== "keeps", start: setUp.letters === "late" ? "now" : "oldest" };
}
