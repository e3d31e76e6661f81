/**
 * A process of consumers, each in its own group, that wait at the tail of a quiet stream.
 *
 *   bun bench/groups/waiting-consumers.ts URL COUNT
 *
 * Prints a line once all of them are waiting. Exits when standard input ends, or a consumer fails.
 */
import { PicoClient } from "../../src/client/index.ts";
import { forEachParallel } from "../lib/stream-client.ts";

const STREAM = "/quiet";
/** Each consumer holds a heartbeat and a long poll open, and Bun's default is 256 requests at a time. */
const REQUESTS_MAX = 65_535;

/** Resolves once all consumers are waiting. Disposal rejects if one of them has failed. */
export async function startWaitingConsumers(url: string, count: number): Promise<AsyncDisposable> {
  const child = Bun.spawn([process.execPath, import.meta.path, url, String(count)], {
    env: { ...process.env, BUN_CONFIG_MAX_HTTP_REQUESTS: String(REQUESTS_MAX) },
    stdio: ["pipe", "pipe", "inherit"],
  });
  if ((await child.stdout.getReader().read()).done) throw new Error("the consumers did not start");
  return {
    async [Symbol.asyncDispose](): Promise<void> {
      await child.stdin.end();
      if ((await child.exited) !== 0) throw new Error("a consumer failed");
    },
  };
}

async function run(client: PicoClient, count: number): Promise<void> {
  await client.stream(STREAM).create({ body: "first" });
  await forEachParallel(count, async (at) => {
    const batches = client.group(`waiting-${at}`).consume([STREAM]);
    await batches.next();
    // No second batch arrives. A rejection is left unhandled, which ends the process.
    void batches.next();
  });
  console.log("waiting");
}

if (import.meta.main) {
  void Bun.stdin.text().then(() => process.exit(0));
  // Without retries, a late heartbeat fails the run. Members that time out and join again would not be idle.
  await run(new PicoClient({ url: process.argv[2] ?? "", retry: { attemptsMax: 1 } }), Number(process.argv[3]));
}
