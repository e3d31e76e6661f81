/** Runs `ZoneLoad.java`. */
import { join } from "node:path";
import { spawnJava } from "../../test/api/kafka/support/java.ts";
import { makeTemporaryFolder } from "../../test/support/temporary-folder.ts";
import { clickEvents } from "../bucket/events.ts";

type ZoneBytes = readonly [within: number, across: number];

export interface ZoneLoadResult {
  readonly records: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly produced: ZoneBytes;
  readonly consumed: ZoneBytes;
}

export interface ZoneLoad {
  readonly port: number;
  readonly topic: string;
  readonly rate: number;
  readonly seconds: number;
  /** @default 5, as in Java's producer */
  readonly lingerMs?: string | undefined;
  /** Called after the warm-up. */
  readonly onMeasuring?: () => Promise<void>;
}

export async function runZoneLoad({ port, topic, rate, seconds, lingerMs = "5", onMeasuring }: ZoneLoad): Promise<ZoneLoadResult> {
  await using folder = await makeTemporaryFolder();
  const eventsFile = join(folder.path, "events");
  await Bun.write(eventsFile, clickEvents(20_000).join("\n"));
  const args = [`127.0.0.1:${port}`, topic, eventsFile, String(rate), String(seconds), lingerMs];
  const child = await spawnJava(join(import.meta.dir, "ZoneLoad.java"), args, { timeoutMs: (seconds + 180) * 1000 });
  const errors = child.stderr.text();
  let output = "";
  for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
    output += text;
    if (text.includes("measuring")) await onMeasuring?.();
  }
  if ((await child.exited) !== 0) throw new Error(`ZoneLoad failed: ${(await errors).slice(-2000)}`);
  return JSON.parse(output.slice(output.lastIndexOf("{")));
}
