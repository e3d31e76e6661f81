/** The part of a run with a queue that concerns conversations: jobs of an ordered queue that take the next jobs of their keys. */
import { queueStreamName } from "../../../src/services/queues/definitions/queue-service.ts";
import { ConversationOperator } from "../actors/conversations/conversation-operator.ts";
import { ConversationSender } from "../actors/conversations/conversation-sender.ts";
import { CHAT_KEYS, CHAT_QUEUE, type ConversationStage } from "../actors/conversations/conversation-stage.ts";
import { ConversationWorker } from "../actors/conversations/conversation-worker.ts";
import { CoordinatorMover } from "../actors/groups/coordinator-mover.ts";
import type { Message } from "../checkers/conversation-checker.ts";
import { Operator } from "../clients/operator.ts";
import type { Actor } from "../clients/stage.ts";

const FAILED = ["a request has failed"];

export class ConversationScenario {
  readonly #workers: readonly ConversationWorker[];
  /** By key, the message that was sent after the faults, so that the last job stops waiting for a reply. */
  readonly #farewells = new Map<string, Message>();
  readonly #lookedUp = new Set<Message>();

  constructor(
    private readonly shared: ConversationStage,
    /** How long the queue may take for each phase of `drain`. */
    private readonly patienceMs: () => number,
  ) {
    this.#workers = [0, 1, 2].map((number) => new ConversationWorker(shared, number));
  }

  createActors(): Actor[] {
    const { shared } = this;
    const { stage, cluster, checker } = shared.deps;
    const { nodes } = cluster;
    const { moveEveryMs } = shared.options;
    const actors = [new ConversationOperator(shared), ...CHAT_KEYS.map((key) => new ConversationSender(shared, key)), ...this.#workers];
    if (nodes.length === 1 || moveEveryMs === null) return actors;
    const operator = new Operator(stage.world, nodes);
    return [...actors, new CoordinatorMover(stage, moveEveryMs, queueStreamName(CHAT_QUEUE), operator, nodes.length, checker.cluster)];
  }

  async drain(): Promise<void> {
    if (!this.shared.isCreated) return;
    await this.#until("every conversation has ended", () => this.#runJobs());
    await this.#until("every message has been taken or has run", () => this.#checkOutcomes());
  }

  async #runJobs(): Promise<string[]> {
    const { shared } = this;
    for (const key of CHAT_KEYS) await this.#sendFarewell(key);
    await shared.ask("redrive", (queues) => queues.redrive(CHAT_QUEUE));
    await Promise.all(this.#workers.map((worker) => worker.act()));
    const counts = await shared.ask("describe", (queues) => queues.describe(CHAT_QUEUE));
    if (counts === null) return FAILED;
    const states = ["ready", "leased", "delayed", "dead"] as const;
    return states.filter((state) => counts[state] > 0).map((state) => `${counts[state]} jobs are ${state}`);
  }

  /**
   * A farewell that was acknowledged is not repeated, so a job that it has not woken never ends. The exception is that a send without a
   * response has taken effect after it.
   */
  async #sendFarewell(key: string): Promise<void> {
    const { checker } = this.shared;
    const last = this.#farewells.get(key);
    const isOvertaken = last?.handledAtMs !== undefined && checker.lastHandled.get(key)?.expectsReply === true;
    if (last?.acknowledged !== undefined && !isOvertaken) return;
    const farewell = checker.plan(key, "json", false);
    this.#farewells.set(key, farewell);
    await this.shared.send(farewell);
  }

  async #checkOutcomes(): Promise<string[]> {
    const { checker, deps } = this.shared;
    for (const message of checker.messages.values()) {
      const ref = message.acknowledged?.ref;
      if (ref === undefined || this.#lookedUp.has(message)) continue;
      const found = await this.shared.askJobs(`find ${message.label}`, (jobs) => jobs.find(ref));
      if (found === null) return FAILED;
      const outcome = found.state === "done" ? found.ended?.outcome : found.state;
      const expected = this.#outcomesOf(message);
      deps.stage.world.check(expected.includes(String(outcome)), () => `${message.label} is ${outcome}, and not one of [${expected}]`);
      this.#lookedUp.add(message);
    }
    return [];
  }

  #outcomesOf(message: Message): string[] {
    if (message.takenBy !== undefined) return ["taken"];
    // A job that has been rerun shows as cancelled.
    if (message.hasRun) return ["succeeded", "cancelled"];
    const unseen = this.shared.checker.mayHaveUnseenTaker(message) && !message.isCancelled ? ["taken"] : [];
    return message.mayBeCancelled ? ["cancelled", ...unseen] : unseen;
  }

  async #until(law: string, findProblems: () => Promise<string[]>): Promise<void> {
    const { world } = this.shared.deps.stage;
    for (const sinceMs = world.nowMs; ; await world.scheduler.sleep(500, `waits until ${law}`)) {
      const problems = await findProblems();
      if (problems.length === 0) return;
      world.check(world.nowMs - sinceMs < this.patienceMs(), () => `timed out waiting until ${law}: ${problems.join("; ")}`);
    }
  }
}
