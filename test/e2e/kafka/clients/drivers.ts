/**
 * Real Kafka clients behind one interface. A driver is a small program that takes a command as JSON and prints the records that it
 * consumed as JSON. Clients keep their default settings, except that a group without offsets starts at the earliest record.
 */
import { join } from "node:path";
import type { Compression } from "../../../../src/engine/kafka-batch/compression.ts";
import { installGoDriver, installNpmDriver, installPythonDriver } from "../../interop/clients/install.ts";

export const COMMAND_MS_MAX = 180_000;

export interface TextRecord {
  readonly key: string | null;
  readonly value: string | null;
  readonly headers: readonly (readonly [string, string | null])[];
}

export interface ConsumedRecord extends TextRecord {
  readonly partition: number;
  readonly offset: number;
}

/** SASL PLAIN over TLS. Only the drivers for confluent-kafka and Java support it. */
export interface Login {
  readonly user: string;
  readonly password: string;
  readonly caPath: string;
}

export type Command = { readonly address: string; readonly topic: string; readonly login?: Login } & (
  | { readonly name: "produce"; readonly records: readonly TextRecord[]; readonly codec?: Compression }
  /**
   * One idempotent producer writes to each partition, deletes the topic, creates it again, and sends the values to every partition
   * without waiting. Only the drivers for confluent-kafka and kafkajs support it.
   */
  | { readonly name: "recreate"; readonly partitions: number; readonly values: readonly string[] }
  /** Reads partition 0 from an offset until its position is the end offset. Only the drivers for Java and kcat support it. */
  | { readonly name: "readToEnd"; readonly offset: number }
  /** Joins the group, reads at least `count` records, commits and leaves. kcat and kafkajs have only the classic protocol. */
  | { readonly name: "consume"; readonly group: string; readonly count: number; readonly protocol?: "consumer" }
);

/** Rejects with the client's own error text. */
export type Driver = (command: Command) => Promise<ConsumedRecord[]>;

/** Returns what the program printed. */
export async function runProgram(words: readonly string[], input = ""): Promise<string> {
  const child = Bun.spawn([...words], { stdio: [new Blob([input]), "pipe", "pipe"], timeout: COMMAND_MS_MAX, killSignal: "SIGKILL" });
  const [output, errors, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
  if (exitCode !== 0) throw new Error(`${words[0]} exited with ${exitCode}:\n${errors}`);
  return output;
}

/** Installs the program on first use. */
function programDriver(install: () => Promise<readonly string[]>): Driver {
  let program: Promise<readonly string[]> | undefined;
  return async (command) => {
    program ??= install();
    return JSON.parse(await runProgram([...(await program), JSON.stringify(command)]));
  };
}

export const confluentKafka = programDriver(() => installPythonDriver(join(import.meta.dir, "python"), "kafka-python"));
export const franzGo = programDriver(() => installGoDriver(join(import.meta.dir, "go"), "kafka-go-driver"));
export const kafkajs = programDriver(async () => ["node", join(import.meta.dir, "javascript/main.mjs")]);
/** It runs under Bun, because it needs a newer Node than the other tests do. */
export const platformatic = programDriver(async () => [
  process.execPath,
  await installNpmDriver(join(import.meta.dir, "platformatic"), "kafka-platformatic", ["@platformatic/kafka@2.15.0"]),
]);

export const kcat: Driver = async (command) => {
  const common = ["kcat", "-b", command.address];
  if (command.name === "consume") {
    const options = ["-G", command.group, "-X", "auto.offset.reset=earliest", "-c", String(command.count), "-J"];
    return (await runProgram([...common, ...options, command.topic])).trim().split("\n").map(parseKcatRecord);
  }
  if (command.name === "readToEnd") {
    const output = await runProgram([...common, "-C", "-t", command.topic, "-p", "0", "-o", String(command.offset), "-e", "-J"]);
    return output.split("\n").filter(Boolean).map(parseKcatRecord);
  }
  if (command.name !== "produce") throw new Error(`kcat has no command ${command.name}`);
  // Headers are flags, so each record needs its own process.
  for (const { key, value, headers } of command.records) {
    const options = [
      ...(command.codec === undefined ? [] : ["-z", command.codec]),
      ...(key === null ? [] : ["-K", "\t"]),
      ...(value === null ? ["-Z"] : []),
      ...headers.flatMap(([name, text]) => ["-H", text === null ? name : `${name}=${text}`]),
    ];
    await runProgram([...common, "-P", "-t", command.topic, ...options], `${key === null ? "" : `${key}\t`}${value ?? ""}\n`);
  }
  return [];
};

/** kcat prints header names and values in one flat list. */
function parseKcatRecord(line: string): ConsumedRecord {
  const { key, payload, headers = [], partition, offset } = JSON.parse(line);
  const pairs = Array.from({ length: headers.length / 2 }, (_, i) => [headers[2 * i], headers[2 * i + 1]] as const);
  return { key, value: payload, headers: pairs, partition, offset };
}
