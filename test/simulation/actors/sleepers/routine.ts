/** An actor that repeats a given action. It keeps its pace while the other clients rest. */
import { Actor, type Stage } from "../../clients/stage.ts";

export class Routine extends Actor {
  constructor(
    stage: Stage,
    name: string,
    thinkMs: number,
    private readonly action: () => Promise<unknown>,
  ) {
    super(stage, `sleepers' ${name}`, thinkMs);
  }

  protected async act(): Promise<void> {
    await this.action();
  }
}
