/** What a worker says about a queue that it cannot reach, while another queue keeps it busy. */
import { PASS } from "../../../client/case-stage.ts";
import { serverError } from "../injector.ts";
import { isShared, type Stage, type StagedScenario } from "./stage.ts";

/** Longer than a worker stays quiet about such a queue. */
const OUTAGE_MS = 2100;

/** Responds as a node does that cannot reach the queue `down` during the first `times` requests. */
function nameAsUnreachable(stage: Stage, times: number): void {
  stage.rule = async (request) => {
    if (!isShared(request) || stage.requests.length > times) return PASS;
    const response = { ...(await stage.forward(request.body)), unreachable: [stage.queue("down").name] };
    return { kind: "answer", status: 200, headers: { "content-type": "application/json" }, body: JSON.stringify(response) };
  };
}

async function keepBusy(stage: Stage): Promise<void> {
  await stage.createQueues(["down", "busy"]);
  await stage.fill({ busy: 50 });
  await stage.startWorker();
  await stage.runJobs(1);
  const running = await stage.nextJob();
  await Bun.sleep(OUTAGE_MS);
  running.finish();
  await stage.runJobs(3);
}

export const UNREACHABLE_SCENARIOS: readonly StagedScenario[] = [
  {
    name: "many queues: a busy worker reports an unreachable queue once",
    async play(stage) {
      nameAsUnreachable(stage, Number.POSITIVE_INFINITY);
      await keepBusy(stage);
      await stage.stop(/^outage$/);
    },
  },
  {
    name: "many queues: a busy worker does not report a queue that was unreachable for a moment",
    async play(stage) {
      nameAsUnreachable(stage, 1);
      await keepBusy(stage);
      await stage.stop();
    },
  },
  {
    name: "many queues: a busy worker that asks each queue reports an unreachable one once",
    async play(stage) {
      stage.rule = (request) => {
        if (isShared(request)) return serverError(404, "not_found");
        return request.to === "down" ? serverError(503, "unavailable") : PASS;
      };
      await keepBusy(stage);
      await stage.stop(/^outage$/);
    },
  },
];
