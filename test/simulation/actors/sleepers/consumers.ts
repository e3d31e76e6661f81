/** Creates the queues, the group and the export that read the source, and moves the group and the export forward. */
import type { FilesChange } from "../../../../src/metadata/commands/file-commands.ts";
import type { StreamEntry } from "../../../../src/metadata/state/entries.ts";
import { unitName } from "../../../../src/services/cluster/units.ts";
import { groupStreamName } from "../../../../src/services/groups/core/group-service.ts";
import { type Latecomer, SLEEPER_SOURCE, type SleeperQueue } from "../../scenario/sleeper-options.ts";
import type { SleeperStage } from "./sleeper-stage.ts";

export const SLEEPER_GROUP = "sleeper-group";
/** A job dies only if it is rejected, and is delayed only if it sleeps. */
const QUEUE_SETTINGS = { source: SLEEPER_SOURCE, leaseMs: 5000, attemptsMax: null, backoffMs: 0 };

/** Each method that returns a boolean tells whether its requests have succeeded. */
export class Consumers {
  constructor(private readonly shared: SleeperStage) {}

  /** Does nothing if the consumer is known to exist. */
  async create(consumer: SleeperQueue | Latecomer): Promise<boolean> {
    const { checker } = this.shared;
    if (!checker.consumers.has(consumer) && (await this.#create(consumer))) checker.sawCreated(consumer);
    return checker.consumers.has(consumer);
  }

  /** Commits a position that is `lag` records before the tail of each stream. */
  async commit(lag: number): Promise<boolean> {
    for (const entry of this.shared.streams) {
      const { name } = entry;
      const head = await this.shared.ask("head", { name }, ({ service }) => service.head(name));
      if (head === null || !(await this.#commitAt(entry, Math.max(0, head.nextOffset - lag)))) return false;
    }
    return true;
  }

  /** Checks that the export has got all of its records, and turns it off. */
  async finishExport(): Promise<boolean> {
    const { checker } = this.shared;
    const { stored } = checker;
    const flushed = await this.shared.ask("flush", {}, ({ files }) => files.flush(SLEEPER_SOURCE, new AbortController().signal));
    if (flushed === null) return false;
    checker.checkExported(stored);
    checker.consumers.delete("export");
    return this.#configureExport({ format: null });
  }

  #create(consumer: SleeperQueue | Latecomer): Promise<boolean> {
    const { prng, streams, options } = this.shared;
    if (consumer === "group") return this.#commitAt(prng.pick(streams), 0);
    if (consumer === "export") return this.#configureExport({ format: "jsonl", intervalMs: options.exportIntervalMs });
    return this.#createQueue(consumer);
  }

  async #createQueue(queue: SleeperQueue): Promise<boolean> {
    const { shape, secondTrims } = this.shared.options;
    const isFirst = queue === "first";
    const created = await this.shared.ask("create", { detail: queue }, async ({ topics, queues }) => {
      if (isFirst && shape !== null) await topics.create({ name: SLEEPER_SOURCE, contentType: "text/plain", retention: undefined, shape });
      return queues.create(queue, {
        ...QUEUE_SETTINGS,
        ...(isFirst ? { trim: true } : { trim: secondTrims, deadLetters: `${SLEEPER_SOURCE}-dead` }),
      });
    });
    return created !== null;
  }

  async #commitAt(entry: StreamEntry, position: number): Promise<boolean> {
    const { checker, deps } = this.shared;
    const { streamId, segment } = entry;
    checker.noteCommit(segment?.segmentId ?? 0, position);
    const commits = [{ unit: unitName(deps.checker.state, entry), streamId, position, metadata: null }];
    const subject = { name: groupStreamName(SLEEPER_GROUP), detail: `stream ${streamId} at ${position}` };
    const committed = await this.shared.ask("commit", subject, ({ groups }) => groups.commit(SLEEPER_GROUP, commits, null));
    // A commit for a segment that has been removed stores nothing.
    return committed !== null && this.shared.streams.some((each) => each.streamId === streamId);
  }

  async #configureExport(change: FilesChange): Promise<boolean> {
    return (await this.shared.ask("set files", {}, ({ files }) => files.configure(SLEEPER_SOURCE, change))) !== null;
  }
}
