/** Flushes streams and topics, and checks at the moment of success that what was acknowledged before is in the files. */
import { ClientActor } from "../../clients/stage.ts";
import type { FileStage } from "./file-stage.ts";

export class Flusher extends ClientActor {
  constructor(private readonly shared: FileStage) {
    super(shared.stage, "flusher", shared.options.flushEveryMs);
  }

  protected async act(): Promise<void> {
    const { client, checker, names } = this.shared;
    const { world } = this.stage;
    const name = this.prng.pick(names());
    const scopeId = checker.scopeIdOf(name);
    if (scopeId === null) return;
    const tails = checker.tailsOf(scopeId);
    const { switchCount } = checker;
    await client.ask("flush", { name: "", detail: name }, async (_service, _topics, { files }) => {
      await files.flush(name, new AbortController().signal);
      const missing = checker.switchCount === switchCount ? checker.findMissing(scopeId, tails) : null;
      world.check(missing === null, () => `a flush of ${name} succeeded, but ${missing}`);
      world.trace.count("files flushed");
    });
  }
}
