/** Checks, after the faults have ended, that a node gets out of a full volume without help. */
import { isDiskFull } from "../../../src/io/disk/disk-space.ts";
import { KIB, MIB } from "../../../src/lib/units.ts";
import type { SimVolume } from "../backends/sim-volume.ts";
import type { Stage } from "../clients/stage.ts";
import { CLUSTER_ID, type Cluster } from "../cluster/cluster.ts";
import { Prng } from "../world/prng.ts";
import type { SimulationOptions } from "./options.ts";

const NAMES = Array.from({ length: 8 }, (_, at) => `/volume-${at}`);
const PADDING_BYTES = 12 * KIB;
const BACKLOG_APPENDS = 32;
/** A third of that backlog after compression. */
const DRAIN_FREE_BYTES = 64 * KIB;
const DRAIN_CRASHES = 4;
const RESUME_MS_MAX = 120_000;

/** The backlog's own limit is raised, so that the volume is what rejects appends. */
export function withVolume(options: SimulationOptions): SimulationOptions {
  const volumeBytes = new Prng(`volume ${options.seed}`).between(2, 3) * MIB;
  return { ...options, volumeBytes, walKind: "local", backlogBytesMax: 5 * MIB };
}

export class FullVolume {
  readonly #prng: Prng;

  constructor(
    private readonly stage: Stage,
    private readonly cluster: Cluster,
    private readonly volume: SimVolume,
  ) {
    this.#prng = stage.world.prng.branch("full volume");
  }

  async drain(): Promise<void> {
    const { requests } = this.stage;
    const settings = { contentType: "text/plain", ttlSeconds: null, expiresAtMs: null, isClosed: false, records: [], fork: null };
    for (const name of NAMES) await requests.create({ name, ...settings }, null);
    await this.#startWithLargeBacklog();
    await this.#fillAndDelete();
    this.stage.world.trace.count("full volume survived");
  }

  /** Leaves what a release without a reserve would, and crashes the starts that follow. */
  async #startWithLargeBacklog(): Promise<void> {
    const { stage, cluster, volume } = this;
    cluster.bucket.rejectedPrefix = `${CLUSTER_ID}/data/`;
    for (let count = 0; count < BACKLOG_APPENDS; count++) await this.#append(this.#prng.pick(NAMES));
    this.#crash();
    cluster.bucket.rejectedPrefix = null;
    volume.reserveBytes = 0;
    volume.takeAllBut(DRAIN_FREE_BYTES);
    const steps = (): number => stage.world.trace.sum("WAL file truncated") + stage.world.trace.sum("command commit");
    for (let crashes = 0; crashes < DRAIN_CRASHES && !this.#isUp; crashes++) {
      const crashAtStep = steps() + this.#prng.between(1, 12);
      while (steps() < crashAtStep && !this.#isUp) await this.#sleep(this.#prng.magnitude(1, 20));
      this.#crash();
    }
    while (!this.#isUp) await this.#sleep(100);
    volume.takenBytes = 0;
    await this.#sleep(5000);
  }

  async #fillAndDelete(): Promise<void> {
    const { world } = this.stage;
    for (let rejections = 0; rejections < 3; ) {
      for (const name of NAMES) {
        if ((await this.#append(name)) !== "full") continue;
        rejections += 1;
        await this.#sleep(3000);
      }
    }
    this.volume.takeAllBut(0);
    this.#crash();
    while (!this.#isUp) await this.#sleep(100);
    const kept = NAMES.filter((_, at) => at % 4 !== 0);
    for (const name of NAMES) if (!kept.includes(name)) await this.#readAndDelete(name);
    const deadlineMs = world.nowMs + RESUME_MS_MAX;
    while ((await this.#append(this.#prng.pick(kept))) !== "stored") {
      world.check(world.nowMs < deadlineMs, () => "appends are still rejected two minutes after a quarter of the data was deleted");
      await this.#sleep(1000);
    }
    for (const name of kept) await this.#readAndDelete(name);
    this.volume.takenBytes = 0;
  }

  async #append(name: string): Promise<"stored" | "full" | "failed"> {
    const { model, requests } = this.stage;
    const batch = model.plan({ name, count: 1, paddingBytes: PADDING_BYTES, closes: false, producer: null, isCreate: false });
    const response = await requests.append(batch);
    if (response.kind === "value") return "stored";
    return response.kind === "rejected" && isDiskFull(response.error) ? "full" : "failed";
  }

  async #readAndDelete(name: string): Promise<void> {
    const { world, requests } = this.stage;
    world.check((await requests.readWhole(name, RESUME_MS_MAX)) !== null, () => `${name} cannot be read on a full volume`);
    world.check((await requests.delete(name)).kind === "value", () => `${name} cannot be deleted on a full volume`);
  }

  get #isUp(): boolean {
    return this.cluster.nodes.every(({ isUp }) => isUp);
  }

  #crash(): void {
    for (const node of this.cluster.nodes) node.crash(this.#prng.pick(["kill", "power_loss"]), "its volume is full");
  }

  #sleep(ms: number): Promise<void> {
    return this.stage.world.scheduler.sleep(ms, "the operator of a full volume waits");
  }
}
