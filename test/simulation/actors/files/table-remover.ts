/** Drops tables, also those of removed streams, and lets the rows of others expire for a while. */
import { ClientActor } from "../../clients/stage.ts";
import type { FileStage } from "./file-stage.ts";

const DROP_CHANCE = 0.5;

export class TableRemover extends ClientActor {
  constructor(
    private readonly shared: FileStage,
    everyMs: number,
  ) {
    super(shared.stage, "table remover", everyMs);
  }

  protected async act(): Promise<void> {
    const { checker, names } = this.shared;
    const filled = checker.namesOfTablesWithRows();
    const name = this.prng.pick(filled.length > 0 ? filled : names());
    if (this.prng.chance(DROP_CHANCE)) return this.#drop(name);
    await this.#setRetention(name, 1);
    await this.sleep(this.prng.around(this.shared.options.intervalMsMax));
    await this.#setRetention(name, null);
  }

  async #drop(name: string): Promise<void> {
    const choice = this.prng.between(0, 1000);
    await this.shared.client.ask("drop table", { name: "", detail: name }, async (_service, _topics, { files }) => {
      const { tables } = await files.drops.list(name);
      const table = tables[choice % tables.length];
      if (table !== undefined) await files.drops.drop(name, table.id);
    });
  }

  async #setRetention(name: string, tableRetentionDays: number | null): Promise<void> {
    await this.shared.client.ask("set table retention", { name: "", detail: `${name} ${tableRetentionDays}` }, (_service, topics) =>
      topics.setOptions(name, { options: { tableRetentionDays }, retention: {} }),
    );
  }
}
