/**
 * Which job has an id, as the docs say it. The law is that a lookup never says "no such job" for a stored job that is unfinished, and that
 * no two unfinished jobs have one id. A queue that is created again on its old source reads both a moved job's first record and its copy.
 * Those are one job, and share its id.
 */
import { SQS_ID_HEADER } from "../../../../src/wire/jobs.ts";
import { expectEqual, fail } from "./difference.ts";

/** How much longer the id of a job with `pico-created-at` is remembered. */
const LATE_MS = 600_000;
const UNENDED = Number.POSITIVE_INFINITY;

export class IdModel {
  /** For each id that a sender has given, the `job` that took it last, with `createdAtMs`, `endedAtMs`, `isDead` and `isFromOutbox`. */
  #taken = new Map();
  /** A copy also has an id of its own, which drops a repeat of the move for a window from its send. */
  #copies = new Map();

  constructor(readonly queue) {}

  get #nowMs() {
    return this.queue.world.nowMs;
  }

  get #windowMs() {
    return this.queue.settings.deduplicationMs;
  }

  /** Returns the job of which a new one is a duplicate, if there is one. */
  originalOf(job) {
    if (isCopy(job)) {
      const earlier = this.#copies.get(job.id);
      return earlier !== undefined && job.origin.timestamp - earlier.origin.timestamp < this.#windowMs ? earlier : undefined;
    }
    const taken = this.#taken.get(job.id);
    if (taken === undefined || this.#windowMs === 0) return undefined;
    if (job.origin.timestamp < taken.endedAtMs) return taken.job;
    const parent = job.origin.headers["pico-parent"];
    const hasDefaultChildId = parent !== undefined && job.id.startsWith(`${parent} `);
    const isFromSameParent = parent !== undefined && parent === taken.job.origin.headers["pico-parent"] && !taken.job.record.isRemoved;
    if (taken.isDead && !hasDefaultChildId && !isFromSameParent) return undefined;
    // The window of a child counts from the end, and that of any other job from the send.
    const [createdFromMs, sentFromMs] =
      parent === undefined ? [taken.createdAtMs, taken.job.origin.timestamp] : [taken.endedAtMs, taken.endedAtMs];
    const isCreatedInTime = taken.createdAtMs - this.#windowMs < job.createdAtMs && job.createdAtMs < createdFromMs + this.#windowMs;
    const isSentInTime = job.origin.timestamp < sentFromMs + this.#windowMs + (taken.isFromOutbox ? LATE_MS : 0);
    return isCreatedInTime && isSentInTime ? taken.job : undefined;
  }

  /** Call it for a new job that is no duplicate. Returns false for a copy whose id another unfinished job has. It must die again. */
  take(job) {
    const { headers } = job.origin;
    if (!isCopy(job)) {
      const isFromOutbox = "pico-created-at" in headers;
      if (job.id !== null) this.#taken.set(job.id, { job, createdAtMs: job.createdAtMs, endedAtMs: UNENDED, isFromOutbox });
      return true;
    }
    this.#copies.set(job.id, job);
    return this.#takeBack(job, ({ ref }) => ref === headers["pico-previous-ref"] || ref === headers["pico-first-ref"]);
  }

  /** Returns false if another unfinished job has the id. */
  noteRedrive(job) {
    return this.#takeBack(job, () => false);
  }

  #takeBack(job, isSameJob) {
    const id = job.id === null ? null : sentIdOf(job);
    if (id === null) return true;
    const rival = this.rivalOf(job);
    if (rival !== undefined && !isSameJob(rival)) return false;
    if (this.#successorsOf(job).length > 0) job.tookIdFromOtherAtMs = this.#nowMs;
    job.hasTakenIdBack = true;
    const earlier = this.#taken.get(id);
    const hasSucceeded = earlier !== undefined && earlier.job !== job && earlier.endedAtMs !== UNENDED && !earlier.isDead;
    const success = hasSucceeded ? earlier : earlier?.success;
    this.#taken.set(id, { job, createdAtMs: job.origin.timestamp, endedAtMs: UNENDED, isFromOutbox: false, success });
    return true;
  }

  /** Returns the unfinished job that keeps this dead one from running again, because it has the same id. */
  rivalOf(job) {
    const id = job.id === null || this.#windowMs === 0 ? null : sentIdOf(job);
    return id === null ? undefined : holdersOf(this.queue, id).find((other) => other !== job);
  }

  /** A death is an end. Whatever happens to the dead letter later does not begin another window. */
  noteEnd(job, { isDead = false, freesId = false }, atMs = this.#nowMs) {
    if (freesId && this.#copies.get(job.id) === job) this.#copies.delete(job.id);
    const taken = this.#taken.get(sentIdOf(job));
    if (taken?.job !== job) return;
    const sharer = holdersOf(this.queue, sentIdOf(job)).findLast((other) => other !== job);
    const { success } = taken;
    // A job that has run again does not shorten the window of the job that had succeeded before.
    const isSuccessOpen = success !== undefined && atMs < success.createdAtMs + this.#windowMs;
    const keepsSuccess = isSuccessOpen && (isDead || freesId || job.origin.timestamp < success.job.origin.timestamp);
    if (sharer !== undefined && this.queue.hasOldCopies) taken.job = sharer;
    else if (keepsSuccess) this.#taken.set(sentIdOf(job), success);
    else if (freesId) this.#taken.delete(sentIdOf(job));
    else if (taken.endedAtMs === UNENDED) Object.assign(taken, { endedAtMs: atMs, isDead });
  }

  /** A user's cancel frees the id even if the job has already ended. */
  noteCancelByUser(job) {
    const id = sentIdOf(job);
    if (this.#taken.get(id)?.job === job) this.#taken.delete(id);
  }

  /** Call it after the purged jobs have ended. */
  notePurge() {
    this.#copies.clear();
    for (const [id, { isDead }] of this.#taken) if (!isDead) this.#taken.delete(id);
  }

  noteDeadLettersPurged() {
    for (const [id, { isDead }] of this.#taken) if (isDead) this.#taken.delete(id);
  }

  /** A longer window does not bring back the ids that have expired. */
  noteLongerWindow() {
    for (const [id, { endedAtMs }] of this.#taken) if (this.#nowMs >= endedAtMs + this.#windowMs) this.#taken.delete(id);
    for (const [id, { origin }] of this.#copies) if (this.#nowMs >= origin.timestamp + this.#windowMs) this.#copies.delete(id);
  }

  /** Whether a newer job has taken the id of this dead one, or an older one has taken it back. */
  isTakenOver(job) {
    if (job.id === null || this.#windowMs === 0 || SQS_ID_HEADER in job.origin.headers) return false;
    const id = sentIdOf(job);
    return id !== null && (this.rivalOf(job) !== undefined || this.#successorsOf(job).length > 0);
  }

  /** Returns the jobs that have taken the id since this one was sent. It is among them if it has taken the id back from another. */
  #successorsOf(job) {
    const id = sentIdOf(job);
    const takenAtMsOf = (other) => {
      if (sentIdOf(other) !== id || other.end === "duplicate") return 0;
      return Math.max(other.id === id || other.hasTakenIdBack ? other.origin.timestamp : 0, other.tookIdFromOtherAtMs ?? 0);
    };
    return this.queue.jobs.filter((other) => takenAtMsOf(other) > job.origin.timestamp);
  }

  /** Returns the jobs to which the id may lead. Null stands for no job. */
  targetsOf(id) {
    const { queue } = this;
    const taken = this.#taken.get(id);
    if (taken !== undefined && this.#nowMs < taken.endedAtMs + this.#windowMs)
      return taken.isDead && this.#successorsOf(taken.job).length > 0 ? [null] : [taken.job];
    const unfinished = queue.unfinished.filter((job) => sentIdOf(job) === id);
    if (unfinished.length > 0) return unfinished;
    const dead = queue.inState("dead").filter((job) => job.id !== null && sentIdOf(job) === id);
    const letters = dead.filter((job) => !this.#successorsOf(job).some(({ end }) => end === "succeeded"));
    // The queue may never have read a newer job that has ended in another way.
    const mayBeTakenOver = letters.every((job) => this.#successorsOf(job).length > 0);
    return mayBeTakenOver ? [...letters, null] : letters;
  }
}

function isCopy({ id }) {
  return id?.startsWith("moved-") === true;
}

/** In a dead-letter queue, a job has no id of its own, but is found by the one that it had in the queue where it died. */
function sentIdOf({ id, origin: { headers } }) {
  const own = id ?? ("pico-dead-queue" in headers ? headers["pico-dead-message-id"] : null) ?? null;
  return own?.startsWith("moved-") ? (headers["pico-first-message-id"] ?? null) : own;
}

function holdersOf(queue, id) {
  return queue.unfinished.filter((job) => sentIdOf(job) === id && job.id !== null);
}

export async function checkIdOf(api, queue, job) {
  const id = sentIdOf(job);
  if (id === null) return;
  const subject = `${id} in "${queue.name}"`;
  const unfinished = queue.unfinished.filter((other) => sentIdOf(other) === id);
  const firstRefOf = (holder) => (queue.hasOldCopies ? holder.origin.headers["pico-first-ref"] : undefined) ?? holder.ref;
  const holders = new Set(holdersOf(queue, id).map(firstRefOf));
  if (holders.size > 1 && queue.settings.deduplicationMs > 0) fail("no two unfinished jobs have one id", subject);

  const { ref } = await api.call("GET", `/ref?id=${encodeURIComponent(id)}`);
  if (ref === null && unfinished.length > 0) fail("an id leads to its unfinished job", `${subject} does not lead to ${unfinished[0].name}`);
  const found = queue.jobs.find((other) => other.ref === ref)?.name ?? ref;
  const targets = queue.ids.targetsOf(id).map((target) => target?.name ?? null);
  if (!targets.includes(found)) expectEqual("the job to which an id leads", subject, found, targets[0] ?? null);
}

export async function checkIds(api, queue) {
  for (const job of new Map(queue.jobs.map((each) => [sentIdOf(each), each])).values()) await checkIdOf(api, queue, job);
}
