/** Plays the children of one job: it is their handler, ends each when the program says so, and looks at what their parent has left. */
import { once } from "node:events";
import { JobError, PermanentError, type PicoQueue, type QueueMessage } from "../../../src/client/index.ts";
import type { HandlerEvent } from "./events.ts";
import { type ChildHistory, type History, ofType } from "./history.ts";
import { type ChildBody, HOUR_MS } from "./program.ts";

/** A child that is woken usually starts within this time. */
const WAKE_MS = 300;

export class Children {
  /** Each resolves once its child may end. */
  readonly #permissions = new Map<ChildHistory, PromiseWithResolvers<void>>();
  readonly #redriven = new Set<ChildHistory>();
  /** The reference of each delivery of a child, in order. */
  readonly #deliveredRefs: string[] = [];

  constructor(
    private readonly queue: PicoQueue<ChildBody>,
    private readonly family: string,
    private readonly history: History,
    /** Aborts when the batch is over. */
    private readonly signal: AbortSignal,
  ) {
    for (const child of history.children) this.#permissions.set(child, Promise.withResolvers());
  }

  /** Sends the jobs of which children will be duplicates. */
  async sendOriginals(): Promise<void> {
    const { family } = this;
    for (const child of this.history.children.filter(({ kind }) => kind === "duplicate")) {
      child.refs.add(await this.queue.send({ family, name: child.name }, { id: `${family} ${child.name}`, output: true }));
    }
  }

  async handle(message: QueueMessage<ChildBody>): Promise<unknown> {
    const body = message.json();
    const child = this.history.children.find(({ name }) => name === body.name);
    this.#deliveredRefs.push(message.ref);
    if (this.#redriven.has(child)) return "redriven";
    if (!body.isGrandchild) child.refs.add(message.ref);
    if (child.kind === "calling" && !body.isGrandchild) {
      const [end] = await message.callEach("grandchild", this.queue, [{ value: { ...body, isGrandchild: true } }]);
      if (end.status === "rejected") throw new PermanentError(`the grandchild has failed: ${end.reason}`);
    } else await this.#waitForPermission(message, child);

    if (body.isGrandchild) return null;
    this.#inBackground(this.#noteEnd(child, message.ref));
    if (child.fate === "dies") throw new PermanentError(child.name);
    if (child.fate === "cancelled") await this.queue.job(message.ref).cancel();
    return child.name;
  }

  onEvent(event: HandlerEvent): void {
    const lost = this.history.lostNames([event]);
    for (const child of this.history.children) if (child.ends === "lost" && lost.has(child.call)) this.#permit(child);
    // A rerun may drop the step that has made a death final.
    if (event.type === "result" && this.history.case.reruns === undefined) this.#redriveAfter(event);
  }

  /** Lets the children of this call end. */
  answer(call: string): void {
    for (const child of this.history.childrenOf(call)) this.#permit(child);
  }

  /** Lets the children of these calls end, and returns the names of those that were asleep and have started all the same. */
  async answerWhileParentIsDead(calls: readonly string[]): Promise<string[]> {
    const sleeping: ChildHistory[] = [];
    for (const child of calls.flatMap((call) => this.history.childrenOf(call)).filter(({ kind }) => kind === "sleeping")) {
      const statuses = await Promise.all(Array.from(child.refs, (ref) => this.queue.job(ref).describe()));
      if (statuses.length > 0 && statuses.every(({ state }) => state === "delayed")) sleeping.push(child);
    }
    const countBefore = this.#deliveredRefs.length;
    for (const call of calls) this.answer(call);
    if (sleeping.length > 0) await Bun.sleep(WAKE_MS);
    const started = this.#deliveredRefs.slice(countBefore);
    return sleeping.filter(({ refs }) => started.some((ref) => refs.has(ref))).map(({ name }) => name);
  }

  /** Returns the children that wait or run, or whose own child does. It lists the queue, since some may never have been delivered. */
  async findOpen(): Promise<ChildHistory[]> {
    const own = this.history.children.filter((child) => child.kind !== "duplicate" && !this.#redriven.has(child));
    if (own.length === 0) return [];
    const lists = await Promise.all(["ready", "leased", "delayed"].map((state) => Array.fromAsync(this.queue.jobs({ state }))));
    const bodies = lists.flat().flatMap(({ message }) => message?.json() ?? []);
    return own.filter(({ name }) => bodies.some((body) => body.family === this.family && body.name === name));
  }

  /** Cancels the originals that should still be open, and returns the names of those that were not. */
  async cancelOriginals(): Promise<string[]> {
    const gone: string[] = [];
    for (const { kind, name, refs, mayEnd } of this.history.children) {
      const [original] = refs;
      if (kind === "duplicate" && !mayEnd && !(await this.queue.job(original).cancel())) gone.push(name);
    }
    return gone;
  }

  async #waitForPermission(message: QueueMessage, child: ChildHistory): Promise<void> {
    if (typeof child.ends === "number") setTimeout(() => this.#permit(child), child.ends);
    const { promise } = this.#permissions.get(child);
    if (child.kind === "sleeping") {
      this.#inBackground(promise.then(() => this.queue.job(message.ref).signal("end")));
      await message.waitFor("end", HOUR_MS);
      return;
    }
    const signal = AbortSignal.any([message.signal, this.signal]);
    if (!signal.aborted) await Promise.race([promise, once(signal, "abort")]);
    signal.throwIfAborted();
  }

  #permit(child: ChildHistory): void {
    child.mayEnd = true;
    this.#permissions.get(child).resolve();
  }

  async #noteEnd(child: ChildHistory, ref: string): Promise<void> {
    try {
      await this.queue.job(ref).result({ signal: this.signal });
    } catch (error) {
      if (!(error instanceof JobError)) throw error;
    }
    child.endedAtMs = Date.now();
  }

  /** A death is final once the parent has seen it and then stored a step. So a redrive at that point must change nothing. */
  #redriveAfter({ name, delivery, value }: HandlerEvent): void {
    if (value !== `${name} of ${delivery}`) return;
    const events = this.history.events.filter((event) => event.delivery === delivery);
    const calledAt = events.findIndex((event) => event.name === name);
    const seen = ofType(events.slice(0, calledAt), "result").flatMap((result) => this.history.childrenOf(result.name));
    for (const child of seen.filter((each) => each.fate === "dies" && !this.#redriven.has(each))) {
      this.#redriven.add(child);
      for (const ref of child.refs) this.#inBackground(this.queue.job(ref).retry());
    }
  }

  /** A failure ends the test, unless the batch is over. */
  #inBackground(request: Promise<unknown>): void {
    request.catch((error) => {
      if (!this.signal.aborted) throw error;
    });
  }
}
