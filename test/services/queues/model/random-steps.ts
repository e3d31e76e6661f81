/** Chooses the next step of a random sequence. It looks at the model, so that most steps meet a job in a state where they matter. */
import { planFamily } from "./calls/random-families.ts";
import { FINISHED_STREAMS } from "./finished/rules.ts";
import { HOUR_MS, LONG_MS, SHORT_MS, VERY_LONG_MS } from "./set-ups.ts";

/** The model lets a job's output expire only in a weekend, so the waits must add up to less than a day. */
const WAITS_MAX = 12;

const WEIGHTS = {
  send: 22,
  receive: 16,
  ack: 4,
  reject: 10,
  retry: 4,
  release: 1,
  giveBack: 3,
  snooze: 5,
  extend: 1,
  checkLease: 2,
  report: 1,
  result: 3,
  finish: 4,
  exchange: 12,
  signal: 7,
  follow: 5,
  cancel: 4,
  runNow: 4,
  redrive: 4,
  purge: 2,
  purgeDead: 2,
  moveBack: 3,
  trim: 3,
  set: 3,
  createLetterQueue: 2,
  recreate: 1,
  schedule: 0.5,
  idle: 3,
  churn: 10,
  loseAck: 2,
  pause: 1,
  resend: 3,
  joinGroup: 8,
  commit: 8,
  leaveGroup: 2,
  deleteGroup: 1,
  wait: 4,
  weekend: 1,
  stop: 1,
  crash: 4,
  describe: 2,
  list: 1,
  lookUp: 1,
  await: 1,
  check: 1,
  checkStoredSteps: 1,
  purgeUnread: 3,
  setFinished: 6,
  appendFinished: 10,
  blockFinished: 6,
  unblockFinished: 2,
  checkFinished: 3,
  family: 40,
};
const WEIGHTS_SUM = Object.values(WEIGHTS).reduce((sum, weight) => sum + weight);

const BAD_HEADERS = [
  ["pico-deliver-at", "soon"],
  ["pico-deliver-at", "99999999999999"],
  ["pico-attempts-max", "many"],
];

const OF_DELIVERIES = [
  "ack",
  "reject",
  "retry",
  "release",
  "snooze",
  "extend",
  "checkLease",
  "report",
  "result",
  "finish",
  "exchange",
  "loseAck",
];
const OF_JOBS = ["signal", "follow", "cancel", "runNow", "trim", "lookUp", "await"];
const OF_GROUP = ["joinGroup", "commit", "leaveGroup", "deleteGroup"];
const OF_THINNING = ["churn", "loseAck"];
const OF_FINISHED = ["purgeUnread", "setFinished", "appendFinished", "blockFinished", "unblockFinished", "checkFinished"];
const MAY_CRASH = [
  "call",
  "purgeUnread",
  "setFinished",
  "appendFinished",
  "commit",
  "send",
  "receive",
  "giveBack",
  ...OF_DELIVERIES,
  "signal",
  "follow",
  "cancel",
  "runNow",
  "redrive",
  "purge",
  "purgeDead",
  "trim",
  "set",
];

export class RandomSteps {
  #sent = 0;
  #waits = 0;
  #receives = 0;
  #planned = [];

  constructor(
    private readonly random,
    private readonly session,
  ) {}

  /** Whether the next step belongs to the previous ones. */
  get hasPlan() {
    return this.#planned.length > 0;
  }

  get #parksEarly() {
    const { parksAtOnce, inlineBytes } = this.session.setUp;
    return parksAtOnce || inlineBytes !== undefined;
  }

  next() {
    for (;;) {
      const step = this.#planned.shift() ?? this.#tryStep();
      if (step === null) continue;
      if (step.do === "send" && this.#planned.length === 0) this.#planned = this.#sequelsOf(step).filter(() => !this.#oneIn(8));
      const { finished, calls } = this.session.setUp;
      const mayCrash = MAY_CRASH.includes(step.do);
      const crashAt = mayCrash && this.#oneIn(step.do === "appendFinished" ? 2 : 12) ? 1 + this.random.below(6) : undefined;
      const thenCrashes = mayCrash && (finished || calls) ? this.#sometimes(12, true) : undefined;
      // Through JSON, the step loses the members that are undefined.
      return JSON.parse(JSON.stringify({ ...step, crashAt, thenCrashes }));
    }
  }

  /** Some rules show only after several steps that concern one job, which chance seldom lines up. Returns such steps to follow a send. */
  #sequelsOf({ name: job, key, id, output, losesResponse }) {
    const { random } = this;
    const queue = this.session.world.queues.get("jobs");
    const restart = { do: random.pick(["crash", "stop", "describe"]) };
    const receive = { do: "receive" };
    // A receive can store a result only once the queue has had a report.
    if (output && this.#oneIn(3)) return [receive, { do: "report", job }, { do: "release", job }, receive, { do: "finish", job }];
    if (output && this.#parksEarly && !this.#oneIn(3)) {
      const report = () => ({ do: random.pick(["report", "report", "result"]), job });
      const rest = { do: random.pick(["reject", "reject", "retry", "snooze"]), job, forMs: LONG_MS };
      const goOn = this.#oneIn(2) ? [restart, { do: "runNow", job }, receive, report()] : [];
      return [receive, report(), rest, ...goOn];
    }
    if (losesResponse && this.#oneIn(2)) return [receive, { do: "ack", job }, { do: "idle" }, restart];
    if (queue.settings.ordered && key !== undefined && this.#oneIn(2)) {
      const cancel = { do: "cancel", job, endsLeaseSoon: this.#sometimes(3, true) };
      const settle = { do: random.pick(["ack", "retry", "reject", "release", "snooze", "extend", "checkLease"]), job, forMs: LONG_MS };
      const next = { do: "send", name: this.#nextName(), key };
      return [receive, next, cancel, restart, this.#oneIn(3) ? { do: "pause" } : settle, receive, { do: "pause" }, receive];
    }
    if (id !== undefined && this.#oneIn(4)) {
      const again = { do: "send", name: this.#nextName(), key, id };
      const end = random.pick([[], [receive], ...["ack", "reject", "cancel"].map((action) => [receive, { do: action, job: again.name }])]);
      const bringBack = () => random.pick([{ do: "redrive" }, { do: "runNow", job }, { do: "runNow", job: again.name }]);
      return [receive, { do: "reject", job }, again, ...end, bringBack(), restart, bringBack()];
    }
    if (queue.deadLetterQueue !== null && this.#oneIn(id === undefined ? 5 : 2)) {
      const take = random.pick([{ do: "redrive" }, { do: "redrive" }, { do: "runNow", job }, { do: "cancel", job }, { do: "purgeDead" }]);
      const end = { do: random.pick(["trim", "trim", "cancel"]), job: queue.movesLetters ? `${job}#2` : job };
      const again = { do: "send", name: this.#nextName(), key, id };
      return [receive, { do: "reject", job }, take, restart, end, again, { do: "lookUp", job: again.name }];
    }
    return [];
  }

  #nextName() {
    this.#sent += 1;
    return `j${this.#sent}`;
  }

  #oneIn(count) {
    return this.random.below(count) === 0;
  }

  #sometimes(count, ...values) {
    return this.#oneIn(count) ? this.random.pick(values) : undefined;
  }

  #tryStep() {
    const { random } = this;
    let left = random.fraction() * WEIGHTS_SUM;
    const kind = Object.keys(WEIGHTS).find((name) => {
      left -= WEIGHTS[name];
      return left < 0;
    });
    const { queues } = this.session.world;
    const isOfMain = ["send", "churn", "family", "schedule", ...OF_GROUP].includes(kind) || !this.#oneIn(3);
    const queue = isOfMain ? queues.get("jobs") : random.pick([...queues.values()]);
    const members = this.#membersOf(kind, queue);
    return members === null ? null : { do: kind, queue: queue.name === "jobs" ? undefined : queue.name, ...members };
  }

  #membersOf(kind, queue) {
    const { random } = this;
    const via = queue.settings.ordered ? undefined : this.#sometimes(8, "sqs");
    if (OF_GROUP.includes(kind) && !this.session.setUp.group) return null;
    if (OF_THINNING.includes(kind) && !this.session.setUp.thins) return null;
    if (OF_FINISHED.includes(kind) && !this.session.setUp.finished) return null;
    // The docs leave open when a parent or a child has ended whose letter a dead-letter queue has taken.
    if (this.session.setUp.calls && (queue.name === "letters" || kind === "moveBack")) return null;
    if (kind === "exchange") return this.#exchange(queue);
    if (OF_DELIVERIES.includes(kind)) return this.#settlement(kind, queue);
    if (OF_JOBS.includes(kind)) {
      const jobs = queue.jobs.filter((job) => (job.state !== "done" || this.#oneIn(4)) && (job.hasOutput || kind !== "follow"));
      if (jobs.length === 0) return null;
      return { job: random.pick(jobs).name, ...(kind === "signal" && this.#nameAndValue()) };
    }
    switch (kind) {
      case "send":
        return this.#send(via);
      case "churn":
        return this.#churn();
      case "family":
        return this.session.setUp.calls ? this.#family(queue) : null;
      case "setFinished":
        return { stream: random.pick([null, ...FINISHED_STREAMS].filter((stream) => stream !== queue.settings.finishedJobs)) };
      case "blockFinished":
        return { isStored: this.#sometimes(3, true) };
      case "resend":
        return this.session.senders.waiting.length > 0 ? {} : null;
      case "commit":
        return queue.jobs.length > 0 ? { job: random.pick(queue.jobs).name } : null;
      case "receive":
        return {
          max: this.#sometimes(2, 1, 2),
          leaseMs: this.#sometimes(4, LONG_MS, VERY_LONG_MS),
          via,
          requestId: this.#sometimes(2, `request ${this.#receives++}`),
        };
      case "giveBack": {
        const jobs = queue.jobs.filter(({ deliveries }) => deliveries.some(({ requestId }) => requestId !== undefined));
        return jobs.length > 0 ? { job: random.pick(jobs).name, stale: this.#sometimes(4, true), via: this.#sometimes(3, "shared") } : null;
      }
      case "purge":
        return { via };
      case "set":
        return { settings: this.#settings(queue) };
      case "createLetterQueue":
        return this.session.setUp.letters === "late" && !queue.world.queues.has("letters") ? {} : null;
      case "moveBack":
        return this.session.setUp.letters === "policy" ? {} : null;
      case "recreate":
        return { keepSource: this.#sometimes(2, true) };
      case "schedule":
        return { unique: this.#sometimes(2, "tick") };
      case "list":
        return { state: random.pick(["ready", "leased", "delayed", "dead", "done"]) };
      case "wait":
        this.#waits += 1;
        return this.#waits > WAITS_MAX ? null : {};
      case "weekend":
        return {
          isStopped: this.#sometimes(2, true),
          isReadEarly: this.#sometimes(3, true),
          isHoliday: queue.world.group === null ? undefined : this.#sometimes(2, true),
        };
      default:
        return {};
    }
  }

  /** Plans the finished jobs and the time for a pass, and returns the send of a job that sleeps before them. */
  #churn() {
    const job = this.#nextName();
    const snooze = { do: "snooze", job, forMs: VERY_LONG_MS };
    const wait = { do: "exchange", job, type: "wait", name: "a" };
    const toSleep = this.random.pick([[], [snooze], [wait, snooze]]);
    this.#planned = [{ do: "churn", name: this.#nextName() }, ...toSleep, { do: "thin" }];
    return { do: "send", name: job, key: "a", delayMs: toSleep.length === 0 ? VERY_LONG_MS : undefined };
  }

  /** Plans a call by a running job or a new one, and returns the first step. */
  #family(queue) {
    const running = queue.inState("leased").find(() => this.#oneIn(2));
    const job = running?.name ?? this.#nextName();
    const start = running === undefined ? [{ do: "send", name: job }, { do: "receive" }] : [];
    this.#planned = [...start, ...planFamily(this.random, { job }, () => this.#nextName())];
    return this.#planned.shift();
  }

  /** A job's name is also its body. A finished job's record embeds a body that is JSON, and must not embed one that only looks like it. */
  #nextBody() {
    const name = this.#nextName();
    return this.session.setUp.finished ? this.random.pick([name, name, `["${name}"]`, `"${name}","outcome":"forged"`]) : name;
  }

  #send(via) {
    const name = this.#nextBody();
    if (via !== undefined) return { name, via };
    const id = this.#sometimes(2, "x", "y");
    const unique = this.#sometimes(6, "u");
    // In a topic, jobs that share an id or a name need the same key.
    const needsKey = this.session.setUp.source === "topic" && (id ?? unique) !== undefined;
    const usesClient = this.session.setUp.losesResponses && !this.#oneIn(4);
    const header = usesClient ? undefined : this.#sometimes(12, ...BAD_HEADERS);
    return {
      name,
      ...(usesClient && { via: "client", losesResponse: this.#sometimes(2, true) }),
      key: needsKey ? "a" : this.#sometimes(2, "a", "d"),
      id,
      ageMs: id === undefined || usesClient ? undefined : this.#sometimes(2, -2 * HOUR_MS, 0, HOUR_MS, 2 * HOUR_MS, 5 * HOUR_MS),
      unique,
      header,
      delayMs: header === undefined ? this.#sometimes(5, SHORT_MS, LONG_MS, VERY_LONG_MS) : undefined,
      attemptsMax: header === undefined ? this.#sometimes(5, 1, 3) : undefined,
      output: this.#parksEarly || this.#sometimes(2, true),
    };
  }

  #exchange(queue) {
    const delivery = this.#settlement("exchange", queue);
    const type = this.#oneIn(5) ? undefined : this.random.pick(["step", "step", "wait", "wait", "sleep", "elapsed"]);
    return delivery && { ...delivery, type, ...this.#nameAndValue(), isBehind: this.#sometimes(6, true) };
  }

  #nameAndValue() {
    return { name: this.random.pick(["a", "a", "b"]), value: this.random.pick([1, 1, 2]) };
  }

  #settlement(kind, queue) {
    const needsOutput = kind === "report" || kind === "result" || kind === "finish";
    const isLikely = (job) => job.state === "leased" || this.#oneIn(6);
    const jobs = queue.jobs.filter((job) => job.deliveries.length > 0 && isLikely(job) && (job.hasOutput || !needsOutput));
    if (jobs.length === 0) return null;
    const durationsMs = { retry: [undefined, 0, LONG_MS, VERY_LONG_MS], snooze: [SHORT_MS, VERY_LONG_MS], extend: [LONG_MS] }[kind] ?? [
      undefined,
    ];
    return {
      job: this.random.pick(jobs).name,
      forMs: durationsMs[this.random.below(durationsMs.length)],
      stale: this.#sometimes(12, true),
    };
  }

  #settings({ name, settings }) {
    const usual = this.session.setUp.letters === "policy" ? "/letters" : "/jobs/dead";
    const changes = [
      { attemptsMax: this.random.pick([1, 2, 3]) },
      { delayMs: settings.delayMs === 0 ? SHORT_MS : 0 },
      { deduplicationMs: this.random.pick([SHORT_MS, LONG_MS, VERY_LONG_MS]) },
      { trim: !settings.trim },
      { paused: !settings.paused },
    ];
    const deadLetters = settings.deadLetters === usual ? "/other-dead" : usual;
    return this.random.pick(name === "jobs" && !this.session.setUp.calls ? [...changes, { deadLetters }, { deadLetters }] : changes);
  }
}
