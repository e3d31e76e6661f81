/** A topic of 64 partitions, with librdkafka. It runs in `kcat`, which takes and prints a line for each record. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { PicoClient } from "../../../src/client/index.ts";
import type { NodesResponse } from "../../../src/node/admin/schemas/cluster.ts";
import { eventually } from "../../../test/support/eventually.ts";
import { type BenchNode, fetchJson } from "../../lib/local-cluster.ts";
import { type ClientOptions, GROUP, type Producer, type Protocol, type Reading, TOPIC } from "./protocol.ts";

const PARTITIONS = 64;
const DELIMITER = "|";

export const KAFKA: Protocol = {
  title: `${PARTITIONS} partitions over Kafka`,
  async open(node, options) {
    if (Bun.which("kcat") === null) throw new Error("cannot find kcat; install it, or pass --only http");
    await new PicoClient({ url: node.pico }).topic(`/${TOPIC}`).create({ partitions: PARTITIONS });
    await eventually("the node reports its Kafka address", async () => (await kafkaAddressOf(node)) !== "");
    const address = await kafkaAddressOf(node);
    return {
      startProducer: (id) => startProducer(address, id, options),
      consume: (onReading, signal) => consume(address, onReading, signal),
    };
  },
};

/** Empty until the node's first heartbeat. */
async function kafkaAddressOf({ admin }: BenchNode): Promise<string> {
  const { nodes } = await fetchJson<typeof NodesResponse.static>(`${admin}/admin/nodes`);
  return nodes.find(({ local }) => local)?.kafkaAddress ?? "";
}

/** librdkafka sends a request for each partition, so its batches are small without a limit. */
function startProducer(address: string, id: string, { queueRecordsMax, onError }: ClientOptions): Producer {
  const settings = [`client.id=${id}`, "enable.idempotence=true", `queue.buffering.max.messages=${queueRecordsMax}`];
  const words = ["-b", address, "-P", "-t", TOPIC, "-K", DELIMITER, ...settings.flatMap((setting) => ["-X", setting])];
  const child = spawn("kcat", words, { stdio: ["pipe", "ignore", "inherit"] });
  const exited = once(child, "exit");
  child.stdin.on("error", onError);
  const writeInput = promisify<string, void>(child.stdin.write.bind(child.stdin));
  return {
    write: (readings) => writeInput(readings.map(({ key, body }) => `${key}${DELIMITER}${body}\n`).join("")),
    async close() {
      child.stdin.end();
      const [exitCode] = await exited;
      if (exitCode !== 0) throw new Error(`the producer ${id} exited with ${exitCode}`);
    },
  };
}

async function consume(address: string, onReading: (reading: Reading) => void, signal: AbortSignal): Promise<void> {
  const words = ["-b", address, "-G", GROUP, "-X", "auto.offset.reset=earliest", "-q", "-f", `%k${DELIMITER}%s\n`, TOPIC];
  // A full buffer would hold the last records back. The unbuffered output of `kcat -u` is too slow, with several writes for each line.
  const child = spawn("stdbuf", ["--output=L", "kcat", ...words], { stdio: ["ignore", "pipe", "inherit"] });
  signal.addEventListener("abort", () => child.kill(), { once: true });
  createInterface({ input: child.stdout }).on("line", (line) => {
    const [key = "", body = ""] = line.split(DELIMITER);
    onReading({ key, body });
  });
  const [exitCode] = await once(child, "exit");
  if (!signal.aborted) throw new Error(`the consumer exited with ${exitCode}`);
}
