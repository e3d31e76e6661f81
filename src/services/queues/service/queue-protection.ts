/** A queue's setting `protected`. It is not stored with the queue: it is that of the queue's source. */
import { PicoError } from "../../../lib/errors.ts";
import { requireFeature } from "../../../metadata/commands/features.ts";
import { refreshView } from "../../../metadata/log/refresh-view.ts";
import { checkSettingsChange, isProtectedName, protectedError, protectedQueueError, settingsOfName } from "../../streams/protection.ts";
import type { QueueAccess } from "../queue-access.ts";
import type { ClusterQueuesDeps } from "./cluster-queues.ts";

export class QueueProtection {
  constructor(
    private readonly deps: Pick<ClusterQueuesDeps, "metadata" | "topics">,
    private readonly access: QueueAccess,
  ) {}

  isOn(source: string): boolean {
    return isProtectedName(this.deps.metadata.view, source);
  }

  /** Throws `protected` if the queue is. `refused` completes the phrase "it cannot". */
  checkQueue(queue: string, source: string, refused: string): void {
    if (this.isOn(source)) throw protectedQueueError(queue, refused);
  }

  /** Likewise for another stream, such as that of the dead letters, which has a setting of its own. */
  checkStream(name: string, refused: string): void {
    if (this.isOn(name)) throw protectedError(name, refused);
  }

  /** A queue that already trims its source goes on, but one that begins to would remove the records that the setting protects. */
  checkNewTrimming(source: string, wanted: boolean | undefined): void {
    if (wanted !== false) this.checkStream(source, "get a queue that trims it");
  }

  /** Throws `conflict` if a create, which changes nothing that exists, asks for no protection and the source has it. */
  checkSame(source: string, wanted: boolean | undefined): void {
    if (wanted !== false || !this.isOn(source)) return;
    const remedy = "leave that setting out, or allow a change (?update=true, ensure or --update)";
    throw new PicoError("conflict", `the source ${source} is protected; ${remedy}`, { what: "protected" });
  }

  /** Throws unless the token may make the change, and the source can take it. Call it before anything else is changed. */
  checkChange(source: string, wanted: boolean | undefined): void {
    const { view } = this.deps.metadata;
    if (wanted === undefined || wanted === this.isOn(source)) return;
    if (wanted) requireFeature(view, "protection");
    const settings = settingsOfName(view, source);
    if (settings === null) return;
    // As for any other setting of a stream that exists.
    this.access.require("trim", source);
    if (!wanted) this.access.require("delete", source);
    checkSettingsChange(source, settings, { retention: {}, options: { protected: wanted || null } });
  }

  /** Returns whether the setting has changed. */
  async change(source: string, wanted: boolean | undefined): Promise<boolean> {
    if (wanted === undefined) return false;
    await refreshView(this.deps.metadata);
    if (wanted === this.isOn(source)) return false;
    if (!wanted) this.access.require("delete", source);
    await this.deps.topics.setOptions(source, { retention: {}, options: { protected: wanted || null } });
    return true;
  }
}
