/** A slow consumer group on the queue's source. It checks that the queue never trims or thins away a record that the group has not committed. */
import { streamsOf, unitName } from "../../../../src/services/cluster/units.ts";
import { groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { Operator } from "../../clients/operator.ts";
import { ClientActor } from "../../clients/stage.ts";
import { QUEUE_SOURCE } from "../../scenario/queue-options.ts";
import type { TopicScenarioDeps } from "../../scenario/topic-scenario.ts";

const GROUP = "source-group";
const TIMEOUT_MS = 10_000;

export class SourceGroup extends ClientActor {
  #exists = false;
  /**
   * By stream id, the offset up to which a trim is allowed. It starts at a tail from after the group's creation, because a trim that was
   * decided before that may still be in flight. It rises when a commit is sent, since one without a response may have been stored.
   */
  readonly #allowed = new Map<number, number>();

  constructor(
    private readonly deps: TopicScenarioDeps,
    thinkMs: number,
  ) {
    super(deps.stage, "group on the queue's source", thinkMs);
  }

  protected async act(): Promise<void> {
    const { client, checker } = this.deps;
    this.#checkTrimPoints();
    const streams = streamsOf(checker.state, QUEUE_SOURCE);
    if (streams.length === 0) return;
    if (this.#exists && this.prng.chance(0.2)) return this.#move();
    const entry = this.prng.pick(streams);
    const { name, streamId } = entry;
    const head = await client.ask("source group head", { name, detail: "" }, async (service) => service.head(name), TIMEOUT_MS);
    if (head.kind !== "value") return;
    this.#checkTrimPoints();
    const position = head.value.nextOffset;
    if (this.#exists) this.#allowed.set(streamId, position);
    const commits = [{ unit: unitName(checker.state, entry), streamId, position, metadata: null }];
    const subject = { name: groupStreamName(GROUP), detail: ` ${name} at ${position}` };
    const response = await client.ask(
      "source group commit",
      subject,
      (_service, _topics, { groups }) => groups.commit(GROUP, commits, null),
      TIMEOUT_MS,
    );
    // A commit for a segment that has been removed stores nothing.
    this.#exists ||= response.kind === "value" && checker.state.streamById(streamId) !== null;
  }

  #checkTrimPoints(): void {
    for (const [streamId, allowed] of this.#allowed) {
      const entry = this.deps.checker.state.streamById(streamId);
      const intactFrom = Math.max(entry?.startOffset ?? 0, entry?.base?.endOffset ?? 0);
      this.stage.world.check(
        intactFrom <= allowed,
        () => `the queue removed records of stream ${streamId} up to ${intactFrom}, past a group at ${allowed}`,
      );
    }
  }

  async #move(): Promise<void> {
    const { cluster, checker, stage } = this.deps;
    if (cluster.nodes.length === 1) return;
    const name = groupStreamName(GROUP);
    const toNodeId = this.prng.between(1, cluster.nodes.length);
    checker.cluster.noteTransferRequest(name, toNodeId);
    await new Operator(stage.world, cluster.nodes).request(`move ${name} to node ${toNodeId}`, (admin) => admin.transfer(name, toNodeId));
  }
}
