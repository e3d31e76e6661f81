/** Runs Kafka's own Java programs. */
import { join } from "node:path";
import type { Subprocess } from "bun";
import { kafkaJars } from "./jars.ts";

export interface JavaOptions {
  /** Written to standard input, which is then closed. */
  readonly input?: string;
  /** The process is killed after this long. @default 120,000 */
  readonly timeoutMs?: number;
  /** The default starts quickly on few cores. A benchmark should pass its own. */
  readonly jvmFlags?: readonly string[];
}

export interface JavaResult {
  readonly exitCode: number;
  readonly stdout: string;
  readonly stderr: string;
}

export type JavaProcess = Subprocess<"ignore" | Blob, "pipe", "pipe">;

export const QUICK_START_FLAGS = ["-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];

/** `main` is a class or a source file. The caller must read both outputs and end the process. */
export async function spawnJava(main: string, args: readonly string[], options: JavaOptions = {}): Promise<JavaProcess> {
  const { input, timeoutMs = 120_000, jvmFlags = QUICK_START_FLAGS } = options;
  return Bun.spawn(["java", ...jvmFlags, "-cp", join(await kafkaJars(), "*"), main, ...args], {
    stdin: input === undefined ? "ignore" : new Blob([input]),
    stdout: "pipe",
    stderr: "pipe",
    timeout: timeoutMs,
    killSignal: "SIGKILL",
  });
}

export async function runJava(main: string, args: readonly string[], options: JavaOptions = {}): Promise<JavaResult> {
  const child = await spawnJava(main, args, options);
  const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  return { exitCode, stdout, stderr };
}

/** Runs a class of `org.apache.kafka.tools`, such as `TopicCommand` or `consumer.ConsoleConsumer`, against the server at `host:port`. */
export function runKafkaTool(tool: string, address: string, args: readonly string[], options: JavaOptions = {}): Promise<JavaResult> {
  return runJava(`org.apache.kafka.tools.${tool}`, ["--bootstrap-server", address, ...args], options);
}
