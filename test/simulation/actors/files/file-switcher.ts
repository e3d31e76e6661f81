/** Turns the files of streams and topics on and off, and changes their formats, intervals and columns. */
import { COLUMN_KINDS, DEFAULT_DECIMAL, type TypedColumn } from "../../../../src/domain/typed-column.ts";
import type { FilesChange } from "../../../../src/metadata/commands/file-commands.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { FileStage } from "./file-stage.ts";

const INTERVAL_MS_MIN = 1000;
const COLUMNS_CHANCE = 0.3;

export class FileSwitcher extends ClientActor {
  constructor(private readonly shared: FileStage) {
    super(shared.stage, "file switcher", shared.options.changeEveryMs);
  }

  protected async act(): Promise<void> {
    const { client, options, names } = this.shared;
    const name = this.prng.pick(names());
    const intervalMs = this.prng.between(INTERVAL_MS_MIN, options.intervalMsMax);
    const format = options.tableChance > 0 && this.prng.chance(options.tableChance) ? "iceberg" : "jsonl";
    const change: FilesChange = this.prng.chance(options.offChance) ? { format: null } : { format, intervalMs };
    const anyNode = { name: "", detail: `${name} ${JSON.stringify(change)}` };
    await client.ask("set files", anyNode, (_service, _topics, { files }) => files.configure(name, change));
    if (format !== "iceberg" || !this.prng.chance(COLUMNS_CHANCE)) return;
    const columns = COLUMN_KINDS.filter(() => this.prng.chance(0.3)).map(
      (kind): TypedColumn => ({ name: `${kind}_field`, type: kind === "decimal" ? DEFAULT_DECIMAL : kind, path: "n" }),
    );
    const isBackfill = this.prng.chance(0.4) ? undefined : this.prng.chance(0.5);
    await client.ask("set columns", { name: "", detail: name }, (_service, _topics, { files }) =>
      files.setColumns(name, columns, isBackfill),
    );
  }
}
