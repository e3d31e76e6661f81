/** Runs a command in a network namespace that has only loopback. This needs Linux, `ip` and the right to use `unshare`. */
import { networkInterfaces } from "node:os";

/** A user other than root gets the right to create it from a user namespace. */
const USER_FLAGS = process.getuid?.() === 0 ? [] : ["--map-current-user", "--keep-caps"];

/** The command follows these words. */
export const ISOLATE_NETWORK = ["unshare", ...USER_FLAGS, "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"];

export function canIsolateNetwork(): boolean {
  return Bun.which("unshare") !== null && Bun.spawnSync([...ISOLATE_NETWORK, "true"], { stderr: "ignore" }).success;
}

export function isNetworkIsolated(): boolean {
  return Object.values(networkInterfaces()).every((addresses) => addresses?.every(({ internal }) => internal) ?? true);
}
