/** The servers under test, on free loopback ports. */
import { join } from "node:path";
import { freePort } from "../../../scripts/free-port.ts";
import { QUICK_START_FLAGS } from "../../api/kafka/support/java.ts";
import { eventually } from "../../support/eventually.ts";
import { program } from "../cluster/test-node.ts";
import { type ServerProcess, startServer } from "../pico/server-process.ts";
import { installElasticMq } from "./install.ts";

export interface SqsServer extends AsyncDisposable {
  readonly sqsUrl: string;
}

/** Disposing of it fails unless it stops cleanly. */
export async function startPico(flags: readonly string[] = []): Promise<SqsServer & ServerProcess> {
  const address = `127.0.0.1:${await freePort()}`;
  const server = await startServer(["--sqs-listen", address, "--log-level", "error", ...flags], {}, program);
  const dispose = async (): Promise<void> => {
    const exitCode = await server.stop();
    if (exitCode !== 0) throw new Error(`pico serve exited with ${exitCode}`);
  };
  return { ...server, sqsUrl: `${flags.includes("--tls-cert") ? "https" : "http"}://${address}`, [Symbol.asyncDispose]: dispose };
}

/** ElasticMQ with its defaults, which keep messages only in memory. */
export async function startElasticMq(javaFlags: readonly string[] = QUICK_START_FLAGS): Promise<SqsServer & { readonly pid: number }> {
  const port = await freePort();
  const settings = {
    "node-address.host": "127.0.0.1",
    "node-address.port": port,
    "rest-sqs.bind-hostname": "127.0.0.1",
    "rest-sqs.bind-port": port,
    "rest-stats.enabled": false,
    "aws.region": "us-east-1",
  };
  const properties = Object.entries(settings).map(([name, value]) => `-D${name}=${value}`);
  const words = ["java", ...javaFlags, ...properties, "-cp", join(await installElasticMq(), "*"), "org.elasticmq.server.Main"];
  const child = Bun.spawn(words, { stdio: ["ignore", "ignore", "inherit"] });
  const dispose = async (): Promise<void> => {
    child.kill("SIGKILL");
    await child.exited;
  };
  const sqsUrl = `http://127.0.0.1:${port}`;
  const responds = () =>
    fetch(`${sqsUrl}/?Action=ListQueues`).then(
      ({ ok }) => ok,
      () => false,
    );
  await eventually("ElasticMQ responds", responds, 180_000).catch(async (error: unknown) => {
    await dispose();
    throw error;
  });
  return { sqsUrl, pid: child.pid, [Symbol.asyncDispose]: dispose };
}
