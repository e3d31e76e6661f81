/** A Redis server on loopback, with a directory of its own. */
import { freePort } from "../../scripts/free-port.ts";
import { makeTempDirectory, removeDirectory } from "./server-process.ts";

export interface RedisServer extends AsyncDisposable {
  readonly port: number;
  readonly pid: number;
}

export async function startRedis(flags: readonly string[]): Promise<RedisServer> {
  if (Bun.which("redis-server") === null) throw new Error("redis-server is missing; install the package redis-server");
  const [port, directory] = [await freePort(), makeTempDirectory()];
  const command = ["redis-server", "--bind", "127.0.0.1", "--port", String(port), "--dir", directory, ...flags];
  const redis = Bun.spawn(command, { stdio: ["ignore", "ignore", "inherit"] });
  while (redis.exitCode === null && Bun.spawnSync(["redis-cli", "-p", String(port), "ping"]).exitCode !== 0) await Bun.sleep(20);
  return {
    port,
    pid: redis.pid,
    async [Symbol.asyncDispose]() {
      redis.kill("SIGKILL");
      await redis.exited;
      removeDirectory(directory);
    },
  };
}
