/**
 * A real file system on a loop device, whose power can be cut. It is mounted in a namespace of its own, because a namespace that
 * another test creates would otherwise copy the mount, and keep the dead file system alive.
 */
import { mkdirSync, mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { runCommand } from "../run-command.ts";

/** The image is sparse. */
const IMAGE_SIZE = "2G";

export type FileSystem = "ext4" | "xfs";

export class LoopDisk {
  /** The mount point, which has the file system only for the commands that follow `enter`. */
  readonly path: string;
  /** These words run a command in the disk's namespace, in the same process. */
  readonly enter: readonly string[];
  readonly #image: string;

  private constructor(
    /** An ordinary temporary directory, which outlives a cut. */
    readonly directory: string,
    private readonly holder: Bun.Subprocess<"pipe", "pipe", "inherit">,
  ) {
    this.path = join(directory, "disk");
    this.#image = join(directory, "image");
    this.enter = ["nsenter", `--target=${holder.pid}`, "--mount"];
  }

  static async create(fileSystem: FileSystem): Promise<LoopDisk> {
    // The holder exits when its input closes, so the mount ends with the test's process.
    const holder = Bun.spawn(["unshare", "--mount", "sh", "-c", "echo ready && exec cat"], { stdio: ["pipe", "pipe", "inherit"] });
    const { done } = await holder.stdout.getReader().read();
    if (done) throw new Error(`cannot create a mount namespace: unshare exited with ${await holder.exited}`);
    const disk = new LoopDisk(realpathSync(mkdtempSync(join(tmpdir(), "pico-power-cut-"))), holder);
    try {
      mkdirSync(disk.path);
      await runCommand(["truncate", "--size", IMAGE_SIZE, disk.#image]);
      await runCommand([`mkfs.${fileSystem}`, "-q", disk.#image]);
      await disk.mount();
      return disk;
    } catch (error) {
      await disk[Symbol.asyncDispose]();
      throw error;
    }
  }

  /** After a cut, this replays the file system's journal. */
  async mount(): Promise<void> {
    await this.#run("mount", "-o", "loop", this.#image, this.path);
  }

  async unmount(): Promise<void> {
    await this.#run("umount", this.path);
  }

  /** Throws unless `path` is the mount point of a loop device that is backed by this disk's image. */
  async assertOnOwnDevice(): Promise<void> {
    const found = await this.#run("findmnt", "--noheadings", "--raw", "--output", "SOURCE,TARGET", "--target", this.path);
    const ownDevices = await this.#run("losetup", "--noheadings", "--output", "NAME", "--associated", this.#image);
    if (!ownDevices.split("\n").some((device) => found === `${device.trim()} ${this.path}`)) {
      throw new Error(`${this.path} is not on its own loop device, but on ${found}; refusing to shut that file system down`);
    }
  }

  /** Stops all writes without flushing the journal, so that whatever was not synced is lost. */
  async cutPower(): Promise<void> {
    // The shutdown applies to whichever file system has the path, which without the mount is the machine's own.
    await this.assertOnOwnDevice();
    await this.#run("xfs_io", "-x", "-c", "shutdown", this.path);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.holder.stdin.end();
    await this.holder.exited;
    rmSync(this.directory, { recursive: true, force: true });
  }

  #run(...words: string[]): Promise<string> {
    return runCommand([...this.enter, ...words]);
  }
}
