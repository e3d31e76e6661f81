/** A store in a directory writes each file under a temporary name first. A process that dies during a create leaves that file behind. */
import type { SimProcess } from "../world/process.ts";
import type { World } from "../world/world.ts";
import type { ServiceLink } from "./service-link.ts";

export class TemporaryFiles {
  /** False for a store that is a real bucket. */
  isEnabled = false;
  abandoned: { readonly key: string; readonly bytes: Uint8Array }[] = [];

  constructor(private readonly world: World) {}

  /** Runs a create. Its file is abandoned if the process dies before it settles. */
  during<T>(process: SimProcess, key: string, bytes: Uint8Array, create: () => Promise<T>): Promise<T> {
    if (!this.isEnabled) return create();
    const forget = process.onDeath(() => {
      this.abandoned.push({ key, bytes });
      this.world.trace.count("temporary file abandoned");
    });
    return create().finally(forget);
  }

  /** Unlike a real directory, it knows which writers are dead, and so never has to be asked again. */
  async removeThrough(link: ServiceLink): Promise<boolean> {
    if (!this.isEnabled) return true;
    return link.call("remove temporary files", "write", () => {
      this.abandoned = [];
      return true;
    });
  }
}
