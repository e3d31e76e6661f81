/** Gives a stream an export whose interval outlasts it, and then deletes it or leaves it to expire. Only its final export writes its records. */
import { ClientActor } from "../../clients/stage.ts";
import type { FileStage } from "./file-stage.ts";

const INTERVAL_MS = 120_000;

export class ExportEnder extends ClientActor {
  constructor(private readonly shared: FileStage) {
    super(shared.stage, "export ender", shared.options.flushEveryMs);
  }

  protected async act(): Promise<void> {
    const { client, options } = this.shared;
    const plans = this.stage.plans.filter(({ isDeletable, ttlSeconds }) => isDeletable || ttlSeconds !== null);
    if (plans.length === 0) return;
    const { name, ttlSeconds } = this.prng.pick(plans);
    const format = this.prng.chance(options.tableChance) ? "iceberg" : "jsonl";
    const anyNode = { name: "", detail: `${name} ${format}` };
    await client.ask("set files", anyNode, (_service, _topics, { files }) => files.configure(name, { format, intervalMs: INTERVAL_MS }));
    if (ttlSeconds !== null) return;
    await this.sleep(this.prng.around(options.changeEveryMs));
    await this.stage.requests.delete(name);
  }
}
