/** Runs programs that use SQS. They all default to AWS, so they get an explicit endpoint, and run only where there is no other network. */
import type { SqsKeys } from "../../../src/services/auth/sqs-keys.ts";
import { isNetworkIsolated } from "../../support/network-namespace.ts";

const PROGRAM_MS_MAX = 400_000;

export interface Target {
  readonly url: string;
  readonly keys?: SqsKeys;
  readonly environment?: Readonly<Record<string, string>>;
  readonly directory?: string;
}

export function assertIsolated(): void {
  if (!isNetworkIsolated()) throw new Error("the SQS tests need a network with only loopback; run them with bun test/e2e/sqs/run.ts");
}

/** Nothing of the developer's own AWS settings reaches the program. */
function environmentOf({ url, keys = { accessKeyId: "any", secretAccessKey: "any" }, environment }: Target): Record<string, string> {
  return {
    PATH: process.env.PATH ?? "",
    HOME: "/nonexistent",
    LANG: "C.UTF-8",
    AWS_ENDPOINT_URL: url,
    AWS_ACCESS_KEY_ID: keys.accessKeyId,
    AWS_SECRET_ACCESS_KEY: keys.secretAccessKey,
    AWS_REGION: "us-east-1",
    AWS_DEFAULT_REGION: "us-east-1",
    AWS_EC2_METADATA_DISABLED: "true",
    ...environment,
  };
}

export class Program implements AsyncDisposable {
  /** What it has printed so far. */
  output = "";
  readonly #child;
  readonly #errors: Promise<string>;
  readonly #reading: Promise<void>;

  constructor(
    private readonly words: readonly string[],
    target: Target,
  ) {
    assertIsolated();
    const options = { env: environmentOf(target), cwd: target.directory ?? "/", timeout: PROGRAM_MS_MAX };
    this.#child = Bun.spawn([...words], { ...options, stdio: ["pipe", "pipe", "pipe"] });
    this.#errors = this.#child.stderr.text();
    this.#reading = this.#read();
  }

  /** Returns the lines that report finished work. Throws if the program has exited. */
  async done(): Promise<string[]> {
    if (this.#child.exitCode !== null) throw new Error(`${this.words.join(" ")} has exited:\n${await this.#errors}`);
    return this.output.split("\n").flatMap((line) => /^done (.*)/.exec(line)?.[1] ?? []);
  }

  /** Ends its input, and returns its output once it has exited with one of the codes. */
  async finish(exitCodes: readonly number[] = [0]): Promise<string> {
    await this.#child.stdin.end();
    const [exitCode] = await Promise.all([this.#child.exited, this.#reading]);
    if (exitCodes.includes(exitCode)) return this.output;
    throw new Error(`${this.words.join(" ")} exited with ${exitCode}:\n${await this.#errors}\n${this.output.slice(-2000)}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGTERM");
    await this.#child.exited;
  }

  async #read(): Promise<void> {
    for await (const text of this.#child.stdout.pipeThrough(new TextDecoderStream())) this.output += text;
  }
}

export function runProgram(words: readonly string[], target: Target): Promise<string> {
  return new Program(words, target).finish();
}
