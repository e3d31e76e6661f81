/** Cuts the power of a real file system under a loaded node, and checks everything that the node had acknowledged. */
import { expect, setDefaultTimeout, test } from "bun:test";
import { join } from "node:path";
import { eventually } from "../../../support/eventually.ts";
import { CURRENT_PROGRAM } from "../../../support/pico-program.ts";
import { SeededRandom } from "../../../support/seeded-random.ts";
import { freePorts, NodeProcess, type Ports } from "../../cluster/node-process.ts";
import { StreamLoad } from "../../cluster/stream-load.ts";
import { verifyStreams } from "../../cluster/stream-reading.ts";
import { describeAsRoot } from "../requirements.ts";
import { LoopDisk } from "./loop-disk.ts";

const WAIT_MS_MAX = 120_000;
setDefaultTimeout(4 * WAIT_MS_MAX);

const CUTS_PER_DISK = 2;
const RECORDS_PER_CUT = 600;
/** By default, the records are still in the WAL at the cut. With these flags, most are in data objects. */
const FREQUENT_UPLOADS = ["--wal-upload-interval-ms", "50"];
/** This library makes every sync do nothing. */
const WITHOUT_SYNCS = { LD_PRELOAD: "libeatmydata.so" };
/** The kernel may happen to write everything just before a cut, for example if another program calls `sync`. */
const CONTROL_CUTS_MAX = 3;

/** A node on a disk of its own, and clients that remember what it has acknowledged. */
class Machine {
  #node: NodeProcess | null = null;
  readonly #load: StreamLoad;

  private constructor(
    private readonly disk: LoopDisk,
    private readonly ports: Ports,
  ) {
    this.#load = new StreamLoad(ports, new SeededRandom(1));
  }

  static async on(disk: LoopDisk): Promise<Machine> {
    return new Machine(disk, await freePorts());
  }

  async start(flags: readonly string[] = [], environment: Readonly<Record<string, string>> = {}): Promise<void> {
    const { disk, ports } = this;
    await this.#node?.kill();
    const paths = { dataDirectory: join(disk.path, "data"), logPath: join(disk.directory, "log") };
    this.#node = new NodeProcess({ program: [...disk.enter, ...CURRENT_PROGRAM], ports, ...paths, flags, environment });
    await this.#node.ready(WAIT_MS_MAX);
  }

  /** Appends, creates, trims and deletes until the cut. Afterwards the disk is mounted again, and no node runs. */
  async cutUnderLoad(): Promise<void> {
    const end = Promise.withResolvers<void>();
    this.#load.takeCounts();
    const loading = this.#load.run({ lengthMax: 2000, hasChurn: true }, end.promise);
    try {
      await eventually("enough records are acknowledged", async () => this.#load.counts.records >= RECORDS_PER_CUT, WAIT_MS_MAX);
      // A real cut stops the processor too. A node that kept running would report the errors of its disk to the clients.
      this.#node?.signal("SIGSTOP");
      await this.disk.cutPower();
    } finally {
      await this.#node?.kill();
      end.resolve();
      await loading;
    }
    await this.disk.unmount();
    await this.disk.mount();
  }

  /** Reads every stream. Returns how the node contradicts its earlier responses. */
  async findLosses(): Promise<string[]> {
    await verifyStreams(this.ports, this.#load.streams, true);
    return this.#load.streams.flatMap(({ violations }) => violations);
  }

  get hasExited(): boolean {
    return this.#node?.hasExited ?? true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#node?.kill();
  }
}

describeAsRoot("a power cut", ["mkfs.ext4", "mkfs.xfs", "xfs_io", "losetup", "eatmydata"], () => {
  test.each(["ext4", "xfs"] as const)("on %s loses nothing that was acknowledged", async (fileSystem) => {
    await using disk = await LoopDisk.create(fileSystem);
    await using machine = await Machine.on(disk);
    await machine.start();
    for (let cut = 0; cut < CUTS_PER_DISK; cut++) {
      await machine.cutUnderLoad();
      await machine.start(FREQUENT_UPLOADS);
      expect(await machine.findLosses()).toEqual([]);
    }
  });

  test.each(["ext4", "xfs"] as const)("on %s loses data if the node's syncs do nothing", async (fileSystem) => {
    await using disk = await LoopDisk.create(fileSystem);
    await using machine = await Machine.on(disk);
    // The directory is created durably, so that only what the clients write is at risk.
    await machine.start();
    let losses: readonly string[] = [];
    for (let cut = 0; cut < CONTROL_CUTS_MAX && losses.length === 0; cut++) {
      await machine.start([], WITHOUT_SYNCS);
      await machine.cutUnderLoad();
      try {
        await machine.start();
        losses = await machine.findLosses();
      } catch (error) {
        // A node that notices the loss refuses to start.
        if (!machine.hasExited) throw error;
        losses = [String(error)];
      }
    }
    expect(losses).not.toEqual([]);
  });

  test("is refused for a directory that is not on its own loop device", async () => {
    await using disk = await LoopDisk.create("ext4");
    await disk.assertOnOwnDevice();
    await disk.unmount();
    await expect(disk.assertOnOwnDevice()).rejects.toThrow("is not on its own loop device");
  });
});
