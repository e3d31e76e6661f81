/** Random sequences for `MessageSession`. Each step suits the state of its job, so that most sequences have several takes. */
import { KEYS_WITH_ONE_HASH, waitNameOf } from "./rules.ts";
import { RIVAL_NAMES, WAIT_MS } from "./worker-steps.ts";

/** A take has at most two writes, and each write has two edges. */
const EDGES_MAX = 4;
const TURNS_MAX = 6;
/** Within a wait, and beyond it. */
const DELAYS_MS = [WAIT_MS / 4, WAIT_MS / 4, WAIT_MS * 1.5];
const KINDS = ["invalid", "invalid", "invalid", "text", "text", "null", "child"];
const KEY_SETS = [["a"], ["a"], ["a", "a", "b"], KEYS_WITH_ONE_HASH];

export function randomMessageSetUp(random) {
  const setUp = { messages: random.pick([{}, {}, {}, { fair: true }, { concurrencyMax: 100 }]) };
  if (random.below(4) === 0) setUp.failsOver = true;
  if (random.below(3) === 0) setUp.hasTopic = true;
  if (random.below(2) === 0) setUp.hasLargeSteps = true;
  if (random.below(5) === 0) setUp.entriesPerKey = random.pick([1, 2]);
  if (random.below(6) === 0) Object.assign(setUp, { hasOutbox: true, messages: { trim: false } });
  if (random.below(3) === 0) setUp.takesAny = true;
  return setUp;
}

export class RandomMessageSteps {
  static count = 40;
  #jobCount = 0;
  readonly #keys;

  constructor(
    private readonly random,
    private readonly session,
  ) {
    this.#keys = random.pick(KEY_SETS);
  }

  next() {
    const { random } = this;
    const { jobs } = this.session.model;
    const inState = (wanted) => jobs.filter(({ state }) => state === wanted);
    if (random.below(inState("waiting").length < 2 ? 2 : 8) === 0) return this.#send();
    if (random.below(12) === 0) return this.#fault();
    if (random.below(8) === 0 && jobs.length > 0) return this.#withCrash(this.#fromOutside(random.pick(jobs.slice(-4))));
    if (random.below(4) === 0 && inState("dead").length > 0) return this.#withCrash(this.#recovery(random.pick(inState("dead"))));
    if (random.below(8) === 0 || inState("leased").length === 0) return this.#withCrash({ do: "receive" }, 12);
    return this.#work(random.pick(inState("leased")));
  }

  #send() {
    const { random } = this;
    const step = { do: "send", name: `job ${++this.#jobCount}`, key: random.pick(this.#keys) };
    if (random.below(4) === 0) step.id = random.pick(["x", "y"]);
    if (this.session.setUp.hasOutbox && random.below(2) === 0) return this.#withCrash({ ...step, do: "sendThroughOutbox" });
    if (random.below(6) === 0) step.kind = random.below(30) === 0 ? "large" : random.pick(KINDS);
    if (random.below(7) === 0) step.delayMs = random.pick(DELAYS_MS);
    return step;
  }

  #work(job) {
    const { random } = this;
    const { model } = this.session;
    const named = (kind) => ({ do: kind, job: job.name });
    // Whatever ends a delivery right after a lost take leaves the repair to the queue.
    if (model.jobs.some(({ mayBeTakenBy }) => mayBeTakenBy === job) && random.below(4) > 0) {
      if (random.below(4) === 0) return this.#fromOutside(model.jobs.find(({ mayBeTakenBy }) => mayBeTakenBy === job));
      return this.#withCrash(named(random.pick(["succeed", "reject", "reject", "reject", "cancel", "release", "expire"])));
    }
    const kind = random.pick(["take", "take", "take", "take", "take", "race", "look", "begin", "sleep", "sleep", "timeOut", "end", "end"]);
    if (kind === "end") return this.#withCrash(named(random.pick(["succeed", "reject", "reject", "release", "expire"])));
    if (kind === "race") return { ...named(kind), rival: random.pick(["cancel", ...RIVAL_NAMES]), turns: random.below(TURNS_MAX) - 1 };
    if (kind === "look") return { ...named(kind), listens: random.below(2) === 0 };
    if (kind !== "take") return this.#withCrash(named(kind));
    const options = { listens: random.below(3) === 0, losesResponse: random.below(6) === 0, repeats: random.below(3) === 0 };
    return this.#withCrash({ ...named(kind), ...options }, 2);
  }

  #fromOutside({ name, key }) {
    const { random } = this;
    const kind = random.pick(["cancel", "cancel", "cancel", "purge", "lateRequest", "lateRequest", "endWait", "pause", "erase"]);
    if (kind === "purge") return { do: kind };
    if (kind === "erase") return { do: kind, key };
    if (kind !== "pause") return { do: kind, job: name };
    // Two keys with one hash share their pause.
    const paused = random.pick(["a", "b"]);
    return { do: this.session.model.pausedLines.has(paused) ? "resume" : "pause", key: paused };
  }

  #recovery({ name }) {
    const { random } = this;
    const kind = random.pick(["retry", "redrive", "rerun", "rerun"]);
    if (kind === "redrive") return { do: kind };
    const turn = random.below(3);
    return { do: kind, job: name, from: random.pick([null, `reply ${turn}`, waitNameOf(turn)]) };
  }

  #fault() {
    const { random } = this;
    const { model, setUp } = this.session;
    if (model.pausedLines.size > 0) return { do: "resume", key: [...model.pausedLines][0] };
    const kind = random.pick(["restart", "unload", "pass", ...(setUp.failsOver ? ["transfer", "transfer", "restore", "restore"] : [])]);
    if (kind === "pass") return { do: kind, forMs: random.pick(DELAYS_MS) };
    if (kind === "restart") return { do: kind, ...this.#victim() };
    if (kind !== "restore") return { do: kind };
    const job = model.jobs.find(({ state }) => state === "leased")?.name;
    const send = { do: "send", name: `job ${++this.#jobCount}`, key: random.pick(this.#keys) };
    const during = [send, { do: "take", job }, { do: "take", job }, { do: random.pick(["sleep", "succeed"]), job }, { do: "receive" }];
    return { do: kind, rollsBack: 1 + random.below(3), during: during.filter(() => random.below(3) > 0) };
  }

  #victim() {
    const { random } = this;
    if (!this.session.setUp.failsOver) return {};
    return { staysDown: random.below(2) === 0, ...(random.below(3) === 0 && { crashesNode: 1 + random.below(3) }) };
  }

  /** One step in `share` gets a crash. */
  #withCrash(step, share = 5) {
    const { random } = this;
    return random.below(share) === 0 ? { ...step, crashesIn: 1 + random.below(EDGES_MAX), ...this.#victim() } : step;
  }
}
