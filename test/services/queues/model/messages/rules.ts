/**
 * The laws of `job.next`, which use no code of the server. The jobs of a key form a line. The first may run, and while it waits for the next
 * job, it may take the second. If it has never died, the jobs that have do not count, because they are older.
 *
 * After a take that got no response, a message may or may not have been taken. The model does not ask, because a request about the steps
 * would repair what a crash has left. It notes `mayBeTakenBy`, and whatever it sees first then decides: a record with the message, or the
 * message's own run, cancel or purge. Seeing both is a fault.
 */
import { expectEqual, fail } from "../difference.ts";

export const LAWS = {
  once: "each job is taken once or runs once",
  order: "the jobs of a key are taken or run in order",
  removed: "a message that was cancelled or purged reaches no handler",
  kept: "a taker keeps its messages",
  offer: "only the next job of the key is offered, and only if it can be taken",
  prompt: "a message reaches the job that waits for it",
  timeout: "a wait does not time out before a message that came in time",
  ends: "a wait without a message times out",
  progress: "a job that nobody takes runs in its turn",
  rest: "a job that sleeps is not woken again and again",
  outcome: "a job shows how it has ended",
  erased: "an erasure leaves no step of its key",
};

/** A queue knows these two by the same hash, so their jobs wait for each other. */
export const KEYS_WITH_ONE_HASH = ["idoev95e", "ecd0s1sn"];

/** The server never offers these. A worker declines the kind "invalid", and takes the kind "json". */
export const KINDS_NEVER_TAKEN = ["text", "null", "large", "child"];

/** A step takes a few milliseconds, so the model leaves open which of two times came first if they are closer than this. */
export const MARGIN_MS = 100;

export function waitNameOf(turn) {
  return `message ${turn} (next)`;
}

export function lineOf(key) {
  return KEYS_WITH_ONE_HASH.includes(key) ? KEYS_WITH_ONE_HASH[0] : key;
}

function isInLine({ state }) {
  return state === "waiting" || state === "leased";
}

/** Returns the job's wait that has begun and not ended, or undefined. */
export function openWaitOf({ records }) {
  const hasEnded = (wait) => records.some(({ type, name }) => name === wait.name && (type === "signal" || type === "elapsed"));
  const wait = records.find((record) => record.type === "wait" && !hasEnded(record));
  return wait && { name: wait.name, untilMs: wait.atMs + wait.ms };
}

export function endDelivery(job) {
  job.staleDelivery = job.delivery ?? job.staleDelivery;
  job.delivery = undefined;
}

export class MessageModel {
  /**
   * Besides its `name`, `key`, `id`, `kind` and `body`, each has:
   * - `ref`: that of its latest replacement, and `refs`: all that it has had.
   * - `state`: "waiting", "leased", "dead" or "done", and then `outcomes`: those that a lookup may show.
   * - `position`: its place in the line, which a redrive or a rerun moves to the end.
   * - `due`: the times between which it became available, as `fromMs` and `toMs`.
   * - `records`: those that the model has seen, and `sleepsUntilMs` while it is snoozed.
   * - `hasRun`, `hasDied`, `takenBy` and `mayBeTakenBy`.
   */
  jobs = [];
  pausedLines = new Set();
  #lastPosition = 0;

  constructor(
    private readonly nowMs: () => number,
    /** Whether the workers let the server take messages without an offer. */
    private readonly takesAny: boolean,
  ) {}

  byRef(ref) {
    const job = this.jobs.find(({ refs }) => refs.includes(ref));
    return job ?? fail(LAWS.once, `${ref} is not the reference of a job that was sent`);
  }

  /** Returns "free", "taken", or "unclear" if the law on ids would have to decide. */
  standingOfId(id) {
    const holder = this.jobs.findLast((job) => job.id === id && !job.isDuplicate);
    if (holder === undefined) return "free";
    const ending = holder.takenBy ?? holder;
    if (ending.hasDied || holder.mayBeTakenBy !== undefined || holder.isIdUnclear) return "unclear";
    if (ending.state !== "done" || ending.outcomes.includes("succeeded")) return "taken";
    return holder.takenBy === undefined ? "free" : "unclear";
  }

  add(sent) {
    const isDuplicate = sent.id !== undefined && this.standingOfId(sent.id) === "taken";
    const job = { ...sent, isDuplicate, refs: [sent.ref], state: "waiting", position: ++this.#lastPosition, records: [], receipts: [] };
    this.jobs.push(job);
    // A purge does not read the jobs that it removes.
    if (isDuplicate) this.end(job, "duplicate", "purged");
  }

  end(job, ...outcomes) {
    Object.assign(job, { state: "done", outcomes, mayBeTakenBy: undefined, sleepsUntilMs: undefined });
  }

  /** A restore has removed the job from the source. The steps of its `taker` may still have it, and later ones may get its id. */
  forget(job, taker) {
    this.end(job, "taken", undefined);
    Object.assign(job, { takenBy: taker, wasHandled: true, isLost: true, isIdUnclear: true });
  }

  /** A death moves the job too, because a redrive of all letters goes by the order of the deaths. */
  moveToEnd(job, state) {
    Object.assign(job, { state, position: ++this.#lastPosition, sleepsUntilMs: undefined });
  }

  line(key) {
    return this.jobs
      .filter((job) => isInLine(job) && lineOf(job.key) === lineOf(key))
      .sort((left, right) => left.position - right.position);
  }

  /** Returns the taker's line, without the jobs that it passes over. */
  #lineFor(taker) {
    return this.line(taker.key).filter((job, index) => index === 0 || taker.hasDied || !job.hasDied);
  }

  messagesOf(taker) {
    return this.jobs.filter(({ takenBy }) => takenBy === taker);
  }

  isPaused({ key }) {
    return this.pausedLines.has(lineOf(key));
  }

  /** Returns the message that the taker's worker would take, if it has certainly come by then. */
  messageFor(taker, byMs = this.nowMs()) {
    const [first, next] = this.#lineFor(taker);
    if (first !== taker || next === undefined || next.key !== taker.key) return undefined;
    return next.kind === "json" && !next.hasDied && next.due.toMs <= byMs ? next : undefined;
  }

  /** From the start of its taker's wait, the server may then take a message at any time. */
  allowTakesWithoutOffer() {
    if (!this.takesAny) return;
    for (const taker of this.jobs.filter((job) => isInLine(job) && openWaitOf(job) !== undefined)) {
      const [first, next] = this.#lineFor(taker);
      if (first === taker && next !== undefined) next.mayBeTakenBy = taker;
    }
  }

  /** The first job of each line, unless it has to wait. A sleeper must wake for a message. */
  mustBeDelivered() {
    const nowMs = this.nowMs();
    return this.jobs.filter((job) => {
      if (job.state !== "waiting" || this.line(job.key)[0] !== job || this.isPaused(job)) return false;
      if (job.sleepsUntilMs === undefined) return job.due.toMs <= nowMs;
      return job.sleepsUntilMs + MARGIN_MS <= nowMs || this.messageFor(job) !== undefined;
    });
  }

  noteDelivery(job) {
    if (job.state !== "waiting") fail(LAWS.once, `${job.name} was delivered, but is ${describe(job)}`);
    const [first] = this.line(job.key);
    if (first !== job) fail(LAWS.order, `${job.name} was delivered before ${first.name}`);
    if (job.due.fromMs > this.nowMs()) fail(LAWS.order, `${job.name} was delivered before its delay was over`);
    if (this.isPaused(job)) fail("a paused key has no deliveries", job.name);
    Object.assign(job, { state: "leased", hasRun: true, mayBeTakenBy: undefined, sleepsUntilMs: undefined });
  }

  noteOffer(taker, { ref, value }, declined) {
    const message = this.byRef(ref);
    const subject = `${taker.name} was offered ${message.name}`;
    if (message.state !== "waiting") fail(LAWS.once, `${subject}, which is ${describe(message)}`);
    if (openWaitOf(taker) === undefined) fail(LAWS.offer, `${subject} without an open wait`);
    this.#checkCanBeTaken(taker, message, subject);
    if (ref === declined) fail(LAWS.offer, `${subject}, which it has declined`);
    expectEqual("a message has its job's body", subject, value, JSON.parse(message.body));
  }

  /** An earlier job that may have been taken is not in the way. */
  #checkCanBeTaken(taker, message, subject) {
    const isInTheWay = (job) => job !== taker && job.key === taker.key && job.position < message.position && job.mayBeTakenBy !== taker;
    const earlier = this.#lineFor(taker).find(isInTheWay);
    if (earlier !== undefined) fail(LAWS.order, `${subject}, which comes after ${earlier.name}`);
    if (message.key !== taker.key) fail(LAWS.offer, `${subject}, which has another key`);
    if (KINDS_NEVER_TAKEN.includes(message.kind) || message.hasDied) fail(LAWS.offer, `${subject}, which must run by itself`);
    if (message.due.fromMs > this.nowMs()) fail(LAWS.offer, `${subject}, which is delayed`);
  }

  noteTaken(message, taker) {
    if (message.takenBy === taker) return;
    const subject = `${taker.name} has ${message.name}`;
    const wasRemoved = message.outcomes?.some((outcome) => outcome === "cancelled" || outcome === "purged");
    if (message.state !== "waiting" || message.hasRun)
      fail(wasRemoved ? LAWS.removed : LAWS.once, `${subject}, which is ${describe(message)}`);
    if (message.mayBeTakenBy !== taker && !this.takesAny) fail("only a worker takes a message", subject);
    this.#checkCanBeTaken(taker, message, subject);
    this.end(message, "taken");
    message.takenBy = taker;
  }

  /** `records` are all that the job has. */
  noteRecords(taker, records) {
    taker.records = records;
    const signals = records.filter(({ took }) => took !== undefined);
    const messages = signals.map(({ took }) => this.byRef(took));
    if (new Set(messages).size < messages.length) fail(LAWS.once, `${taker.name} has a message twice: ${namesOf(messages)}`);
    for (const [index, message] of messages.entries()) {
      this.noteTaken(message, taker);
      expectEqual("a message has its job's body", message.name, signals[index].value, JSON.parse(message.body));
    }
    const missing = this.messagesOf(taker).filter((message) => !messages.includes(message) && !message.wasHandled);
    if (missing.length > 0) fail(LAWS.kept, `${taker.name} has lost ${namesOf(missing)}`);
    for (const job of this.jobs) if (job.mayBeTakenBy === taker) job.mayBeTakenBy = undefined;
    checkOrderOfTurns(taker, signals, messages);
  }

  noteTimeout(taker, wait) {
    const message = this.messageFor(taker, wait.untilMs - MARGIN_MS);
    if (message !== undefined) fail(LAWS.timeout, `${wait.name} of ${taker.name} has timed out before ${message.name}`);
  }
}

/** A handler gets the messages in the order of its waits. After a rerun, that need not be the order of the records. */
function checkOrderOfTurns(taker, signals, messages) {
  const turnOf = (message) => Number(/\d+/.exec(signals[messages.indexOf(message)].name)[0]);
  const asHandled = messages.toSorted((left, right) => turnOf(left) - turnOf(right));
  const asSent = messages.toSorted((left, right) => left.position - right.position);
  expectEqual(LAWS.order, `the messages of ${taker.name}`, namesOf(asHandled), namesOf(asSent));
}

function namesOf(jobs) {
  return jobs.map(({ name }) => name).join(", ");
}

function describe({ state, outcomes, takenBy, hasRun }) {
  if (takenBy !== undefined) return `taken by ${takenBy.name}`;
  if (state === "done") return outcomes.join(" or ");
  return hasRun ? `${state}, and has run` : state;
}
