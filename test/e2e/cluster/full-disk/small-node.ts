/** A real node with all of its data on a small file system, and the means to fill it. */
import { expect } from "bun:test";
import { createHash, randomBytes } from "node:crypto";
import { statSync } from "node:fs";
import { join } from "node:path";
import { RESERVE_FILE_NAME } from "../../../../src/io/disk/fs-disk.ts";
import { KIB, MIB } from "../../../../src/lib/units.ts";
import { eventually } from "../../../support/eventually.ts";
import { type FileSystem, requireSmallDisk, type SmallDisk } from "../../../support/small-disk.ts";
import type { HttpRequest, HttpResponse } from "../http-connection.ts";
import { TestNode } from "../test-node.ts";

export const RECORD_BYTES = 512 * KIB;
/** What the manual promises after a delete. */
const RESUME_MS_MAX = 120_000;

function hashOf(bytes: Uint8Array): string {
  return createHash("sha256").update(bytes).digest("hex");
}

export class SmallNode {
  /** The hash of each acknowledged record, by stream and offset. */
  readonly streams = new Map<string, Map<number, string>>();
  #recordCount = 0;

  private constructor(
    readonly disk: SmallDisk,
    readonly node: TestNode,
  ) {}

  /** Starts no process. */
  static async create(sizeMib: number, fileSystem: FileSystem = "tmpfs"): Promise<SmallNode> {
    const disk = await requireSmallDisk(sizeMib * KIB, fileSystem);
    return new SmallNode(disk, await TestNode.create(join(disk.path, "data"), { PICO_KAFKA_LISTEN: "127.0.0.1:0" }));
  }

  get fullMessage(): string {
    const remedy = "delete or trim streams (pico admin space lists the largest), set a retention, or add disk space";
    return `the disk of ${this.node.dataDirectory} is too full for this write; ${remedy}`;
  }

  get appendedBytes(): number {
    return this.#recordCount * RECORD_BYTES;
  }

  /** The size of the acknowledged records in the streams that have not been deleted. */
  get keptBytes(): number {
    return [...this.streams.values()].reduce((sum, hashes) => sum + hashes.size * RECORD_BYTES, 0);
  }

  /** Throws unless the request succeeds. */
  async call<Result>(method: HttpRequest["method"], path: string, body?: object, headers: Record<string, string> = {}): Promise<Result> {
    const response = await this.node.send({ method, path, headers, ...(body !== undefined && { body: JSON.stringify(body) }) });
    if (response.status >= 300) throw new Error(`${method} ${path}: ${response.status} ${response.body}`);
    return JSON.parse(response.body.toString() || "null");
  }

  /** Appends a record that cannot be compressed. Creates the stream if necessary. */
  async append(name: string): Promise<HttpResponse> {
    if (!this.streams.has(name)) {
      const created = await this.node.send({ method: "PUT", path: name });
      if (created.status >= 300) return created;
      this.streams.set(name, new Map());
    }
    const body = randomBytes(RECORD_BYTES);
    const response = await this.node.send({ method: "POST", path: name, body });
    if (response.status !== 200) return response;
    this.streams.get(name)?.set(Number(response.headers.get("pico-next-seq")) - 1, hashOf(body));
    this.#recordCount += 1;
    return response;
  }

  /** Appends to `/s0`, `/s1` and so on, and returns the first response that is not a success. */
  async appendUntilRejected(recordsPerStream = Number.POSITIVE_INFINITY): Promise<HttpResponse> {
    for (;;) {
      const response = await this.append(`/s${Math.floor(this.#recordCount / recordsPerStream)}`);
      if (response.status !== 200) return response;
    }
  }

  /** Goes on until a pause no longer helps, because uploads and merges give some space back. Returns the last rejection. */
  async fill(recordsPerStream?: number): Promise<HttpResponse> {
    for (;;) {
      const countBefore = this.#recordCount;
      const rejection = await this.appendUntilRejected(recordsPerStream);
      if (this.#recordCount === countBefore) return rejection;
      await Bun.sleep(1500);
    }
  }

  async delete(name: string): Promise<void> {
    await this.call("DELETE", name);
    this.streams.delete(name);
  }

  async deleteEvery(nth: number): Promise<void> {
    for (const name of [...this.streams.keys()].filter((_, at) => at % nth === 0)) await this.delete(name);
  }

  /** Waits until this many bytes have been appended. */
  async expectSpaceFor(bytes: number): Promise<void> {
    const targetBytes = this.appendedBytes + bytes;
    const isReached = async (): Promise<boolean> => {
      while (this.appendedBytes < targetBytes) if ((await this.append("/later")).status !== 200) return false;
      return true;
    };
    await eventually("appends are accepted again", isReached, RESUME_MS_MAX);
  }

  whenReserved(): Promise<void> {
    const path = join(this.node.dataDirectory, RESERVE_FILE_NAME);
    return eventually("the reserve exists", async () => (statSync(path, { throwIfNoEntry: false })?.size ?? 0) >= 8 * MIB);
  }

  /** Reads every acknowledged record from its stream's trim point on. */
  async verify(): Promise<void> {
    for (const [name, hashes] of this.streams) {
      const start = Number((await this.node.send({ method: "HEAD", path: name })).headers.get("pico-start-seq"));
      for (const [offset, hash] of hashes) {
        if (offset < start) continue;
        const { body } = await this.node.read(name, `&seq=${offset}&count=1`);
        expect([name, offset, hashOf(body)]).toEqual([name, offset, hash]);
      }
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.node[Symbol.asyncDispose]();
    await this.disk[Symbol.asyncDispose]();
  }
}
