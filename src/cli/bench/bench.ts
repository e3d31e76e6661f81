/** `pico bench`: measures a server's append throughput and latency. The implementation loads only when the command runs. */
import type { CommandDetails } from "../framework/command-definition.ts";
import { BENCH_FLAGS, readBenchSettings } from "./settings.ts";

export const BENCH_COMMAND: CommandDetails = {
  description: [
    "Creates streams, appends to them and reads them back for a while, and then deletes them. It works with any server of the Pico " +
      "protocol or of Durable Streams. Progress and results go to stderr.",
    "A record counts when it is acknowledged. Without --target-mibps, each append waits for an earlier one, which finds the highest " +
      "rate. With it, appends follow a schedule, and latency counts from the time at which each was due.",
    "The first failed request ends the run, with exit code 1. Ctrl-C ends it early. Both print the results so far and delete the streams.",
  ],
  operands: [],
  flags: BENCH_FLAGS,
  isClient: true,
  examples: [
    { line: "pico bench", description: "append 1 KiB records to one stream for 15 seconds" },
    { line: "pico bench -b 100 -n 150 -w 16 --warmup 5", description: "append batches of small records" },
    { line: "pico bench --target-mibps 2 --output json", description: "measure latency at a fixed rate" },
    { line: "pico bench --segments 1..64 --producer -n 500 -d 5m", description: "load a topic that splits as it grows" },
  ],
  async run({ values, self }) {
    const settings = await readBenchSettings(values, self);
    const [{ runBench }, { systemHost }] = await Promise.all([import("./run.ts"), import("./host.ts")]);
    return runBench(settings, self, systemHost);
  },
};
