/**
 * Holds back the first Kafka record of a cluster until no node can be too old to read it. `enable_kafka` is proposed only if every
 * live node knows it, and once it is in the log, an older node cannot register.
 */
import type { Clock } from "../../../lib/clock.ts";
import { unavailable } from "../../../lib/errors.ts";
import { KAFKA_COMMAND_VERSION } from "../../../metadata/commands/command-format.ts";
import type { Metadata } from "../../../metadata/log/metadata.ts";
import { settle } from "../../../services/streams/sessions/session-table.ts";

export class FormatGate {
  #opening: Promise<unknown> | null = null;

  constructor(
    private readonly clock: Clock,
    private readonly metadata: Pick<Metadata, "view" | "propose">,
  ) {}

  /** Returns null if the gate is open. `name` is the stream that waits. Rejects with an error that clients retry. */
  whenOpen(name: string): Promise<unknown> | null {
    const { clock, metadata } = this;
    if (metadata.view.commandVersion >= KAFKA_COMMAND_VERSION) return null;
    this.#opening ??= settle(clock, metadata.propose({ type: "enable_kafka" }), name)
      .then(({ applied }) => {
        if (!applied) throw unavailable("this node cannot accept Kafka records now");
      })
      .finally(() => {
        this.#opening = null;
      });
    return this.#opening;
  }
}
