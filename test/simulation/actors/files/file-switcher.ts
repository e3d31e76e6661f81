/** Turns the files of streams and topics on and off, and changes their intervals. */
import type { FilesChange } from "../../../../src/metadata/commands/file-commands.ts";
import { ClientActor } from "../../clients/stage.ts";
import type { FileStage } from "./file-stage.ts";

const INTERVAL_MS_MIN = 1000;

export class FileSwitcher extends ClientActor {
  constructor(private readonly shared: FileStage) {
    super(shared.stage, "file switcher", shared.options.changeEveryMs);
  }

  protected async act(): Promise<void> {
    const { client, options, names } = this.shared;
    const name = this.prng.pick(names());
    const intervalMs = this.prng.between(INTERVAL_MS_MIN, options.intervalMsMax);
    const change: FilesChange = this.prng.chance(options.offChance) ? { format: null } : { format: "jsonl", intervalMs };
    const anyNode = { name: "", detail: `${name} ${JSON.stringify(change)}` };
    await client.ask("set files", anyNode, (_service, _topics, { files }) => files.configure(name, change));
  }
}
