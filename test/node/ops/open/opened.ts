/** Opens a backup in the test's process. */
import fs from "node:fs";
import { join } from "node:path";
import { PicoClient } from "../../../../src/client/index.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import type { Logger } from "../../../../src/lib/telemetry/log.ts";
import { type OpenedGeneration, openGeneration } from "../../../../src/node/ops/open/open-generation.ts";
import { RawKafkaClient } from "../../../api/kafka/support/raw-client.ts";
import { collectedLog } from "../../../support/node-logs.ts";

export interface Opened extends OpenedGeneration {
  readonly client: PicoClient;
  /** Sends a request with the backup's token. A path goes to the Pico listener. */
  request(path: string, init?: RequestInit): Promise<Response>;
  bodies(name: string): Promise<string[]>;
}

interface Options {
  readonly atMs?: number;
  readonly log?: Logger;
}

export async function open(directory: string, { atMs, log = collectedLog }: Options = {}): Promise<Opened> {
  const deps = { clusterId: "picomq", clock: systemClock, random: systemRandom, log, onProgress: () => {} };
  const opened = await openGeneration(deps, { kind: "file", id: 0, directory }, { atMs: atMs ?? null });
  const { endpoint, token } = opened;
  const request = (path: string, init: RequestInit = {}): Promise<Response> =>
    fetch(new URL(path, endpoint), { ...init, headers: { ...init.headers, authorization: `Bearer ${token}` } });
  const bodies = async (name: string): Promise<string[]> => {
    const response = await request(`${name}?seq=0`);
    if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
    return ((await response.json()) as { body: string }[]).map(({ body }) => body);
  };
  return { ...opened, client: new PicoClient({ url: endpoint, token }), request, bodies };
}

export async function connectKafka({ node, token }: OpenedGeneration): Promise<RawKafkaClient> {
  const client = await RawKafkaClient.connect(Number(node.addresses.kafka?.split(":")[1]));
  await client.request("SaslHandshake", 1, { mechanism: "PLAIN" });
  await client.request("SaslAuthenticate", 2, { authBytes: Buffer.from(`\0backup\0${token}`) });
  return client;
}

/** Returns every file and folder below the directory, with its time of modification and a hash of its bytes. */
export function snapshotOf(directory: string): Record<string, string> {
  const describe = (path: string): string => {
    const stats = fs.statSync(path);
    return `${stats.mtimeMs} ${stats.isFile() ? Bun.SHA256.hash(fs.readFileSync(path), "hex") : "folder"}`;
  };
  const names = ["", ...fs.readdirSync(directory, { recursive: true, encoding: "utf8" })];
  return Object.fromEntries(names.map((name) => [name, describe(join(directory, name))]));
}
