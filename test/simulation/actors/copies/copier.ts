/** Sends parts of an original as `pico copy` does. Two of them race for each copy, like a command and its killed predecessor. */
import { runInline } from "../../../../src/lib/async/work-queue.ts";
import { copyRequest } from "../../../../src/services/streams/copy-request.ts";
import { STATE_STREAM } from "../../../../src/services/streams/stream-service.ts";
import { recordsOf } from "../../../../src/services/topics/segments/local-segments.ts";
import type { CopyChecker } from "../../checkers/copy-checker.ts";
import { Operator } from "../../clients/operator.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

const PART_RECORDS_MAX = 12;

export class Copier extends ClientActor {
  #position = 0;

  constructor(
    private readonly deps: TopicScenarioDeps,
    name: string,
    thinkMs: number,
    private readonly copy: CopyChecker,
  ) {
    super(deps.stage, name, thinkMs);
  }

  protected async act(): Promise<void> {
    if (this.deps.cluster.nodes.length > 1 && this.prng.chance(0.03)) return this.#move();
    if (this.copy.keepsOffsets && this.prng.chance(0.25)) return this.#read();
    await this.send(this.prng.between(0, PART_RECORDS_MAX), this.prng.chance(0.1) ? 500 : 30_000);
  }

  /** Returns the copy's position, or null if the response does not tell it. */
  async send(count: number, timeoutMs: number): Promise<number | null> {
    const { copy, deps } = this;
    const { name, durablePosition } = copy;
    const part = copy.plan(this.#position, count);
    const request = runInline(copyRequest(name, part));
    const subject = { name, detail: ` ${part.from} to ${part.next}` };
    const response = await deps.client.ask("copy", subject, (service) => service.append(request), timeoutMs);
    const error = response.kind === "rejected" ? response.error : null;
    if (error?.code === "not_found") {
      this.stage.world.check(durablePosition === 0, () => `${name} is missing, although it has acknowledged records`);
      await deps.client.ask("copy create", subject, (service) => service.create({ ...STATE_STREAM, name, records: [] }));
    }
    if (response.kind !== "value" && error?.code !== "match_failed") return null;
    this.#position = error === null ? part.next : Number(error.details.tail);
    copy.notePosition(this.#position, durablePosition);
    this.stage.world.trace.count(error === null ? "copied part stored" : "copied part refused");
    return this.#position;
  }

  async #read(): Promise<void> {
    const { name } = this.copy;
    const from = this.prng.between(Math.max(0, this.#position - 100), this.#position);
    const request = { name, from, recordsMax: this.prng.below(20), bytesMax: 20_000 };
    const response = await this.deps.client.ask("copy read", { name, detail: ` at ${from}` }, (service) => service.read(request));
    if (response.kind === "value") this.copy.checkRecords(recordsOf(response.value), from, response.value.next);
  }

  async #move(): Promise<void> {
    const { cluster, checker } = this.deps;
    const { name } = this.copy;
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    checker.cluster.noteTransferRequest(name, toNodeId);
    const operator = new Operator(this.stage.world, cluster.nodes);
    await operator.request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
  }
}
