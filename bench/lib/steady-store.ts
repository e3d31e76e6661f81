/**
 * An in-memory bucket, in a separate process, whose PUTs have a fixed latency at any concurrency. It shows how a node
 * performs when the store does not compete with it for disk and CPU.
 */
import { FAKE_BUCKET, FakeS3 } from "../../test/support/fake-s3.ts";
import { BarePut } from "./bare-put.ts";

const CREDENTIALS = { accessKeyId: "bench", secretAccessKey: "bench" };

export class SteadyStore {
  /** The environment variables that a node needs to use this store. */
  readonly environment = { AWS_ACCESS_KEY_ID: CREDENTIALS.accessKeyId, AWS_SECRET_ACCESS_KEY: CREDENTIALS.secretAccessKey };
  readonly #puts: BarePut;

  private constructor(
    private readonly child: Bun.Subprocess,
    private readonly endpoint: string,
  ) {
    this.#puts = new BarePut(`${endpoint}/${FAKE_BUCKET}`, CREDENTIALS);
  }

  static async start(putMs: number): Promise<SteadyStore> {
    const child = Bun.spawn([process.execPath, import.meta.path, String(putMs)], { stdin: "ignore", stdout: "pipe", stderr: "inherit" });
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) return new SteadyStore(child, text.trim());
    throw new Error("the store did not start");
  }

  uri(path = "", parameters = ""): string {
    return `s3://${FAKE_BUCKET}${path}?endpoint=${this.endpoint}&region=us-east-1${parameters}`;
  }

  /** Creates an object conditionally and returns the latency in milliseconds. */
  put(key: string, body: Uint8Array<ArrayBuffer>): Promise<number> {
    return this.#puts.put(key, body);
  }

  async stop(): Promise<void> {
    this.child.kill("SIGTERM");
    await this.child.exited;
  }
}

if (import.meta.main) console.log((await FakeS3.start({ putMs: Number(process.argv[2]) })).endpoint);
