/** Chooses limits, and steps that grow families for a while and then remove some of their members. */
import { QUEUES } from "./session.ts";

const LIMITS = [
  {},
  { concurrencyMax: 1 },
  { concurrencyMax: 2 },
  { ordered: true },
  { keyConcurrencyMax: 1 },
  { ordered: true, concurrencyMax: 2 },
];
const STEPS_PER_REMOVAL = 15;

export function randomRemovalSetUp(random) {
  return { limits: Object.fromEntries(QUEUES.map((queue) => [queue, random.pick(LIMITS)])) };
}

export class RandomRemovalSteps {
  #stepCount = 0;
  #jobCount = 0;

  constructor(
    private readonly random,
    private readonly session,
  ) {}

  next() {
    this.#stepCount += 1;
    return this.#stepCount % STEPS_PER_REMOVAL === 0 ? this.#removal() : this.#growth();
  }

  #growth() {
    const { random } = this;
    const job = this.#pickJob("leased");
    const letter = this.#pickJob("dead");
    if (letter !== undefined && random.below(8) === 0) return { do: "runNow", job: letter };
    if (random.below(12) === 0) return { do: "unload" };
    if (job === undefined || random.below(6) === 0) {
      return { do: "send", queue: random.pick(["jobs", ...QUEUES]), hasOutput: random.below(2) === 0, ...this.#newJob() };
    }
    const kind = random.pick(["call", "call", "call", "sleep", "sleep", "reject", "reject", "backOff"]);
    if (kind !== "call") return { do: kind, job };
    const children = Array.from({ length: 1 + random.below(3) }, () => ({ ...this.#newJob(), hasOwnId: random.below(2) === 0 }));
    return { do: "call", job, to: random.pick(QUEUES), children, isUnlisted: random.below(5) === 0 };
  }

  #removal() {
    const { random } = this;
    const queue = random.pick(["jobs", ...QUEUES]);
    const step = random.pick([
      { do: "cancel", job: this.#pickParent("leased", "delayed", "ready", "dead") },
      { do: "ack", job: this.#pickParent("leased") },
      { do: "purge", queue },
      { do: "purgeDead", queue },
      { do: "delete", queue, keepSource: random.below(3) === 0 },
      { do: "cancelMarked", queue, isSlowFor: this.#pickParent("delayed") },
      { do: "cancelMarked", queue, state: random.pick(["ready", "leased", "delayed", "dead"]), isSlowFor: this.#pickParent("delayed") },
    ]);
    if ("job" in step && step.job === undefined) return this.#removal();
    if (random.below(2) === 0) return step;
    const isCleanupLate = random.below(2) === 0;
    if (random.below(2) === 0) return { ...step, isCleanupLate, [random.pick(["thenCrashes", "thenUnloads"])]: true };
    return { ...step, redrives: random.pick(["singly", "all"]), afterTurns: random.below(4), isCleanupLate };
  }

  #newJob() {
    const { random } = this;
    this.#jobCount += 1;
    return {
      name: `j${this.#jobCount}`,
      key: ["a", "b"][random.below(3)],
      isDelayed: random.below(8) === 0,
      isMarked: random.below(4) > 0,
    };
  }

  #pickJob(state) {
    return this.#pickName(this.session.jobs.filter((job) => this.session.states.get(job) === state));
  }

  #pickParent(...states) {
    return this.#pickName(this.session.jobs.filter((job) => job.children.length > 0 && states.includes(this.session.states.get(job))));
  }

  #pickName(jobs) {
    return jobs.length === 0 ? undefined : this.random.pick(jobs).name;
  }
}
