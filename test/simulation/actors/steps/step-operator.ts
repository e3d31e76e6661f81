/** Sends jobs with steps, lists their records, and looks them up, retries them, times out their waits and cancels them. */
import { APPROVAL, type Instruction, isReplaced } from "../../checkers/step-checker.ts";
import { ClientActor, type Stage } from "../../clients/stage.ts";
import type { StepRequests } from "../../clients/step-requests.ts";

/** With few jobs at a time, the requests of several actors often meet at one. */
const OPEN_JOBS = 6;

export class StepOperator extends ClientActor {
  constructor(
    stage: Stage,
    thinkMs: number,
    private readonly requests: StepRequests,
  ) {
    super(stage, "step operator", thinkMs);
  }

  protected async act(): Promise<void> {
    const { prng, requests } = this;
    if (requests.queue === null) return;
    const open = requests.jobs.filter((job) => !job.mayHaveEnded && !isReplaced(job));
    if (prng.below(OPEN_JOBS) >= open.length) return requests.send(requests.queue, this.#drawProgram());
    const job = prng.pick(open);
    if (prng.chance(0.1)) return requests.cancel(job);
    if (prng.chance(0.5)) return requests.list(job);
    await requests.lookUp(job);
    if (prng.chance(0.3)) await requests.retry(job);
    if (prng.chance(0.2)) await requests.timeOut(job, APPROVAL.name);
  }

  #drawProgram(): Instruction[] {
    const { prng } = this;
    const short: Instruction = { type: prng.pick(["sleep", "wait"] as const), name: "pause", ms: Math.round(prng.magnitude(10, 5000)) };
    const waits = prng.pick<Instruction[]>([[short], [APPROVAL], [short, APPROVAL]]);
    return [{ type: "step", name: "charge", ms: null }, ...waits, { type: "step", name: "mail", ms: null }];
  }
}
