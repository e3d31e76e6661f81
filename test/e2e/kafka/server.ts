/** `dist/pico` on free loopback ports, with a temporary data directory. */
import { freePort } from "../../../scripts/free-port.ts";
import { EXECUTABLE } from "../cluster/node-process.ts";
import { type ServerProcess, startServer } from "../pico/server-process.ts";

export interface KafkaServer extends ServerProcess, AsyncDisposable {
  readonly port: number;
  /** `host:port` of the Kafka listener. */
  readonly address: string;
}

/** Disposing of it fails unless it stops cleanly. */
export async function startKafkaServer(flags: readonly string[] = []): Promise<KafkaServer> {
  const port = await freePort();
  const address = `127.0.0.1:${port}`;
  const server = await startServer(["--kafka-listen", address, "--log-level", "error", ...flags], {}, EXECUTABLE);
  const dispose = async (): Promise<void> => {
    const exitCode = await server.stop();
    if (exitCode !== 0) throw new Error(`pico serve exited with ${exitCode}`);
  };
  return { ...server, port, address, [Symbol.asyncDispose]: dispose };
}
