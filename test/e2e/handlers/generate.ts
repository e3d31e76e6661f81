/** Makes a case from a seed. */
import { SeededRandom } from "../../support/seeded-random.ts";
import {
  type Block,
  type Call,
  type Case,
  type Child,
  flatten,
  type Group,
  HOUR_MS,
  type Instruction,
  isCall,
  LAST_STEP,
  type Leaf,
  type Message,
  messageOf,
  type Race,
  type Rerun,
  type Step,
} from "./program.ts";

const GROUP_DEPTH_MAX = 2;
/** Longer than the 5 s within which a signal must be seen. */
const LONG_STEP_MS = 9000;
/** No job gets that many. */
const RESULTS_MAX = 10_000;
const MESSAGES_SEED_OFFSET = 1_000_000;
export const KILL_AFTER_MS_MAX = 3000;

interface Place {
  readonly depth: number;
  /** False in a function that nobody awaits yet. A step that fails there ends the process through the program's own fault. */
  readonly mayFail: boolean;
}

/** Each is a probability. */
export interface Shares {
  /** That the program's grammar includes calls. */
  readonly calls: number;
  /** That the program is built around a step that fails repeatedly or permanently. */
  readonly failures: number;
  /** That a suitable job is rerun. */
  readonly reruns: number;
  /** That the program takes messages. */
  readonly messages: number;
}

export function generateCase(seed: number, shares: Shares): Case {
  const generator = new Generator(seed, shares.calls);
  return generator.addReruns(generator.generate(shares), shares.reruns);
}

class Generator {
  readonly #random: SeededRandom;
  readonly #mayCall: boolean;
  #nameCount = 0;
  /** Even in a row, a program's pauses and reports must end before the worker may put its job to sleep. */
  #pauseMsLeft = 140;
  #slowReportsLeft = 3;
  #longStepsLeft = 1;

  constructor(
    private readonly seed: number,
    callShare: number,
  ) {
    this.#random = new SeededRandom(seed);
    this.#mayCall = this.#chance(callShare);
  }

  generate(shares: Shares): Case {
    const { program, ...fate } = this.#programAndFate(shares);
    // The floor release has no `next`.
    const releaseShare = fate.messages === undefined ? 0.4 : 0;
    const kill = this.#chance(0.4) && { killAfterMs: this.#between(50, KILL_AFTER_MS_MAX), isBegunByRelease: this.#chance(releaseShare) };
    const release = this.#chance(0.2) && { releaseAfterMs: this.#between(20, 1500) };
    const tested = { seed: this.seed, program, ...fate, ...kill, ...release };
    if (!flatten(program).some(isCall)) return tested;
    const cancel = this.#chance(0.25) && { cancelAfterMs: this.#random.pick([0, this.#between(0, 100), this.#between(100, 1500)]) };
    return { ...tested, ...cancel };
  }

  /** A long step would take its time twice. */
  addReruns(tested: Case, share: number): Case {
    const isLong = flatten(tested.program).some((each) => each.op === "step" && each.ms === LONG_STEP_MS);
    if (isLong || tested.mayDie || tested.cancelAfterMs !== undefined || !this.#chance(share)) return tested;
    const drawRerun = (): Rerun => ({
      diesAfterResults: this.#random.pick([this.#between(2, 8), RESULTS_MAX]),
      fromShare: Math.sqrt(this.#random.fraction()),
      edits: this.#chance(0.4),
    });
    // The test tells the children of the old and the new job apart by their parent, which these kinds do not name.
    const simplify = (name: string, value: unknown) =>
      name === "kind" && (value === "calling" || value === "duplicate") ? "running" : value;
    const program = [...JSON.parse(JSON.stringify(tested.program, simplify)), LAST_STEP];
    return { ...tested, program, reruns: Array.from({ length: this.#chance(0.25) ? 2 : 1 }, drawRerun) };
  }

  #programAndFate(shares: Shares): Omit<Case, "seed"> {
    // This draw has its own source, so that the share of messages changes no other program.
    if (new SeededRandom(this.seed + MESSAGES_SEED_OFFSET).fraction() < shares.messages) return this.#conversation();
    return this.#chance(shares.failures) ? this.#order() : { program: this.#program() };
  }

  #program(): Block {
    if (this.seed % 2 === 0) return this.#replayedRace();
    if (this.seed % 20 === 3) return this.#abandonedStep(this.seed % 40 === 3 ? "cancel" : "timeout");
    return this.seed % 20 === 1 ? this.#stoppedStep() : this.#block({ depth: 0, mayFail: true });
  }

  /** Each turn does some work, and then waits for a message. In some, a step fails, so that the job dies and is redriven. */
  #conversation(): Omit<Case, "seed"> {
    const messages = Array.from({ length: this.#between(1, 5) }, () => this.#message());
    // A message that cannot be taken holds up the others, so only a timeout ends the wait.
    const timeoutsMs = messages.some(({ program }) => program === null) ? [0, 100, 600] : [0, 100, 600, HOUR_MS, HOUR_MS];
    const turnCount = this.#between(2, 4);
    const failingTurn = this.#chance(0.25) ? this.#between(1, turnCount - 1) : undefined;
    this.#longStepsLeft = 0;
    const turns = Array.from({ length: turnCount }, (_, turn): Block => {
      const work = turn === failingTurn ? [this.#failingStep()] : this.#workOfTurn();
      return [...work, this.#next(timeoutsMs)];
    });
    return { program: [...turns.flat(), this.#plainStep("step")], messages, mayDie: failingTurn !== undefined };
  }

  #workOfTurn(): Block {
    if (this.#chance(0.25)) return [this.#raceOfWaits()];
    const leaves = Array.from({ length: this.#between(0, 2) }, () => this.#leaf({ depth: GROUP_DEPTH_MAX, mayFail: false }));
    return leaves.length === 2 && this.#chance(0.3) ? [{ op: "all", branches: leaves.map((leaf) => [leaf]) }] : leaves;
  }

  /** The loser may still be open at the `next`, so it is no step, and starts nothing when it ends. */
  #raceOfWaits(): Race {
    const branch = () => [this.#leaf({ depth: GROUP_DEPTH_MAX, mayFail: false }, ["sleep", "wait"])];
    const sequels = [[this.#plainStep("step")], [this.#plainStep("step")]];
    return { op: "race", name: this.#name("race"), branches: [branch(), branch()], sequels };
  }

  /** If it runs by itself, it may take the message after it. */
  #message(): Message {
    const message = messageOf(this.#name("message"), this.#chance(0.3) ? [this.#next([0, 300])] : []);
    const afterMs = this.#random.pick([0, 0, this.#between(0, 200), this.#between(0, 800)]);
    const delayMs = this.#chance(0.15) ? this.#between(50, 600) : undefined;
    return { ...message, afterMs, delayMs, program: this.#chance(0.05) ? null : message.program };
  }

  #next(timeoutsMs: number[]): Leaf {
    return { op: "next", name: this.#name("next"), ms: this.#random.pick(timeoutsMs) };
  }

  /** An order is charged, and its shipment fails. The sleep at the end causes a replay. */
  #order(): Pick<Case, "program" | "mayDie" | "isJoinedByRelease"> {
    const { block, mayDie } = this.#shipment();
    const rest: Leaf = { op: "sleep", name: this.#name("sleep"), ms: 900 };
    const program = [this.#plainStep("charge"), ...block, this.#plainStep("mail"), rest];
    return { program, mayDie, isJoinedByRelease: this.#chance(0.3) };
  }

  #shipment(): { readonly block: Block; readonly mayDie: boolean } {
    const kind = this.#random.pick(["caught", "caught", "caught", "uncaught", "late", "sibling", "forgotten"]);
    if (kind === "sibling") return { block: this.#shipmentBesideFailure(), mayDie: false };
    if (kind === "late") return { block: [this.#lateShipment()], mayDie: false };
    const ship = this.#failingStep();
    if (kind === "uncaught") return { block: this.#around(ship), mayDie: true };
    if (kind === "forgotten") return { block: [{ ...ship, isForgotten: true }], mayDie: true };
    const refund = this.#chance(0.8) ? this.#plainStep("refund") : undefined;
    const pause: Leaf[] = refund !== undefined && this.#chance(0.3) ? [{ op: "sleep", name: this.#name("sleep"), ms: 600 }] : [];
    const handler = refund === undefined ? [] : [refund, ...pause];
    const rethrows = this.#chance(0.3);
    const body = [...this.#waitsBeforeShipment(), ...this.#around({ ...ship, undoneBy: refund?.name })];
    return { block: [{ op: "catch", name: this.#name("catch"), body, handler, rethrows }], mayDie: rethrows };
  }

  /** The job goes to sleep within the `try` block, which must not run the `catch`. */
  #waitsBeforeShipment(): Leaf[] {
    return this.#chance(0.5) ? [this.#leaf({ depth: GROUP_DEPTH_MAX, mayFail: false }, ["sleep", "wait"])] : [];
  }

  /** It fails permanently, uses up its attempts, or succeeds in its last. The longer backoff lets the job sleep. */
  #failingStep(): Step {
    const step = this.#plainStep("ship");
    if (this.#chance(0.25)) return { ...step, failureCount: 1, isPermanent: true };
    const attemptsMax = this.#between(1, 3);
    const failureCount = attemptsMax > 1 && this.#chance(0.25) ? attemptsMax - 1 : attemptsMax;
    return { ...step, failureCount, options: { attemptsMax, backoffMs: this.#random.pick([0, 100, 500]) } };
  }

  /** The step runs alone, inside another, beside another, or while the handler does something else. */
  #around(ship: Step): Block {
    switch (this.#random.pick(["alone", "alone", "inner", "all", "start"])) {
      case "inner":
        return [{ ...this.#plainStep("step"), inner: [this.#plainStep("step"), ship] }];
      case "all":
        return [{ op: "all", branches: [[ship], [this.#plainStep("step")]] }];
      case "start":
        return [{ op: "start", started: [ship], meanwhile: [this.#plainStep("step")] }];
      default:
        return [ship];
    }
  }

  /** The step is retried while it races against a deadline, whose sequel refunds the order. */
  #lateShipment(): Race {
    const refund = this.#plainStep("refund");
    const options = { backoffMs: this.#random.pick([50, 200, 500]) };
    const ship: Step = { ...this.#plainStep("ship"), failureCount: this.#between(1, 4), options, undoneBy: refund.name };
    const deadline: Leaf = { op: "sleep", name: this.#name("sleep"), ms: this.#between(200, 1200) };
    const sequels = [[this.#plainStep("step")], [refund]];
    return { op: "race", name: this.#name("race"), branches: [[ship], [deadline]], sequels, abortsLoser: this.#chance(0.5) };
  }

  /** Another step fails permanently while the shipment is being retried. Around the refund, the handler has slow work outside steps. */
  #shipmentBesideFailure(): Block {
    const refund = this.#plainStep("refund");
    const reserve: Step = { ...this.#plainStep("reserve"), failureCount: 1000, isPermanent: true };
    const options = { backoffMs: this.#random.pick([50, 200, 500]) };
    const ship: Step = { ...this.#plainStep("ship"), failureCount: this.#between(1, 4), options, droppedFor: refund.name };
    const group: Group = this.#chance(0.5)
      ? { op: "all", branches: [[reserve], [ship]] }
      : { op: "start", started: [ship], meanwhile: [reserve] };
    const mail: Leaf = { op: "pause", name: this.#name("pause"), ms: this.#random.pick([0, 1500]) };
    const handler = this.#chance(0.5) ? [refund, mail] : [mail, refund];
    return [{ op: "catch", name: this.#name("catch"), body: [group], handler, rethrows: false }];
  }

  #plainStep(kind: string): Step {
    return { op: "step", name: this.#name(kind), ms: this.#chance(0.4) ? this.#between(20, 300) : 0 };
  }

  /** The signal comes when no other request would bring it to the worker. Random programs seldom have that. */
  #stoppedStep(): Block {
    const work: Step = { op: "step", name: this.#name("step"), ms: LONG_STEP_MS, reports: this.#chance(0.5) };
    const stop: Leaf = { op: "wait", name: this.#name("wait"), ms: HOUR_MS, signal: this.#between(500, 2000) };
    this.#longStepsLeft = 0;
    return [{ ...this.#race({ depth: GROUP_DEPTH_MAX, mayFail: false }), branches: [[work], [stop]] }];
  }

  /** The handler gives up on a step, and goes on. Only a timeout has a sleep beside it, because a cancel would then end a lost race. */
  #abandonedStep(endedBy: "cancel" | "timeout"): Block {
    const abandoned: Step = { op: "step", name: this.#name("step"), ms: this.#between(300, 600), failureCount: 1, endedBy };
    const fallback = this.#step({ depth: GROUP_DEPTH_MAX, mayFail: false });
    const block: Block = [{ op: "try", body: [abandoned], swallows: true, cleanup: [] }, fallback];
    return endedBy === "cancel" ? block : [{ op: "all", branches: [block, [{ op: "sleep", name: this.#name("sleep"), ms: 0 }]] }];
  }

  /** A changed winner shows only if both branches have ended before a replay. The slow step lets them end, and the sleep causes one. */
  #replayedRace(): Block {
    const race = this.#race({ depth: GROUP_DEPTH_MAX, mayFail: true });
    return [race, { op: "step", name: this.#name("step"), ms: 700 }, { op: "sleep", name: this.#name("sleep"), ms: 900 }];
  }

  #block(place: Place, lengthMin = 1, lengthMax = 3): Instruction[] {
    const isGroup = () => place.depth < GROUP_DEPTH_MAX && this.#chance(place.depth === 0 ? 0.6 : 0.2);
    const inner = { ...place, depth: place.depth + 1 };
    return Array.from({ length: this.#between(lengthMin, lengthMax) }, () => (isGroup() ? this.#group(inner) : this.#leaf(place)));
  }

  #group(place: Place): Group {
    switch (this.#random.pick(["all", "race", "race", "start", "try"])) {
      case "all":
        return { op: "all", branches: [this.#block(place), this.#block(place)] };
      case "race":
        return this.#race(place);
      case "start":
        return { op: "start", started: this.#block({ ...place, mayFail: false }), meanwhile: this.#block(place) };
      default:
        return { op: "try", body: this.#block(place), swallows: this.#chance(0.5), cleanup: this.#chance(0.6) ? [this.#leaf(place)] : [] };
    }
  }

  #race(place: Place): Race {
    const branch = () => [...this.#block(place, 0, 2), this.#recordedLeaf(place)];
    const sequel = () => [this.#step(place), ...this.#block(place, 0, 1)];
    return { op: "race", name: this.#name("race"), branches: [branch(), branch()], sequels: [sequel(), sequel()] };
  }

  #recordedLeaf(place: Place): Leaf {
    return this.#leaf(place, ["step", "step", "step", "sleep", "wait", "wait", "wait"]);
  }

  #leaf(place: Place, ops = ["step", "step", "step", "sleep", "wait", "wait", "report", "report", "pause", "pause"]): Leaf {
    if (this.#mayCall && this.#chance(0.35)) return this.#call();
    const op = this.#random.pick(ops);
    if (op === "step") return this.#step(place);
    const name = this.#name(op);
    if (op === "sleep") return { op, name, ms: this.#random.pick([0, 100, 600]) };
    if (op === "report") return { op, name, isSlow: this.#chance(0.4) && this.#slowReportsLeft-- > 0 };
    if (op === "wait") {
      const signal = this.#random.pick(["early", this.#between(0, 800), this.#between(0, 800), "lost", "lost", "needed", "needed"]);
      return { op, name, ms: this.#chance(0.2) ? 500 : HOUR_MS, signal };
    }
    const ms = Math.min(this.#between(5, 90), this.#pauseMsLeft);
    this.#pauseMsLeft -= ms;
    return { op: "pause", name, ms };
  }

  #step(place: Place): Step {
    const quickStep = (): Step => ({ op: "step", name: this.#name("step"), ms: 0 });
    const step = quickStep();
    if (this.#chance(0.08) && this.#longStepsLeft-- > 0) return { ...step, ms: LONG_STEP_MS, reports: this.#chance(0.5) };
    if (this.#chance(0.1)) return { ...step, inner: [quickStep()] };
    const ms = this.#chance(0.35) ? this.#between(50, 500) : 0;
    return place.mayFail && this.#chance(0.08) ? { ...step, ms, failureCount: 1 } : { ...step, ms };
  }

  #call(): Call {
    const op = this.#random.pick(["call", "callEach"]);
    const length = op === "call" ? 1 : this.#random.pick([0, 1, 1, 2, 2, 2, 3, 3]);
    return { op, name: this.#name(op), children: Array.from({ length }, () => this.#child()) };
  }

  #child(): Child {
    return {
      name: this.#name("child"),
      fate: this.#random.pick(["succeeds", "succeeds", "dies", "cancelled"]),
      ends: this.#random.pick([0, 0, this.#between(0, 800), "lost", "needed", "needed"]),
      kind: this.#random.pick(["running", "running", "sleeping", "calling", "duplicate"]),
    };
  }

  #name(kind: string): string {
    return `${kind} ${++this.#nameCount}`;
  }

  #chance(probability: number): boolean {
    return this.#random.fraction() < probability;
  }

  #between(min: number, max: number): number {
    return min + this.#random.below(max - min + 1);
  }
}
