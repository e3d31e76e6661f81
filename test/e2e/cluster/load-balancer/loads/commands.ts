/** Loads in `pico` commands that run for the whole test. Those that write read their numbers from stdin. */
import { createInterface } from "node:readline";
import type { Readable } from "node:stream";
import { PicoCommand } from "../../pico-command.ts";
import type { History } from "../history.ts";
import type { Entrance, Traffic } from "../traffic.ts";
import { LONG_POLL_MS, readAgainAtTheEnd, WORKER_POLL_MS } from "./reading.ts";

/** A worker's command, which prints the job in the format of `pico read`. */
const PRINT_JOB = ["/bin/sh", "-c", String.raw`read -r number; printf '%s\t%s\n' "$PICO_MESSAGE_REF" "$number"`];

export function commandVariables({ url, token, authorityPath }: Omit<Entrance, "durableStreamsUrl">): Record<string, string> {
  return {
    PICO_ENDPOINT: url,
    ...(token === undefined ? {} : { PICO_TOKEN: token }),
    ...(authorityPath === undefined ? {} : { PICO_TLS_CA: authorityPath }),
  };
}

/** `pico append`, and `pico read` both as a follower and as a group's member. */
export async function streamCommands(traffic: Traffic): Promise<void> {
  const followed = traffic.addHistory("/command", { writes: "retried", reader: "follower", pollMs: LONG_POLL_MS });
  const grouped = traffic.addHistory("/command-grouped", { writes: "retried", reader: "group", pollMs: LONG_POLL_MS });
  for (const history of [followed, grouped]) {
    await traffic.client.stream(history.name).create({ contentType: "text/plain" });
    writeWith(traffic, history, ["append", history.name]);
    readAgainAtTheEnd(traffic, history);
  }
  readWith(traffic, followed, ["read", followed.name, "--follow"]);
  readWith(traffic, grouped, ["read", grouped.name, "--follow", "--group", "command-readers"]);
}

/** `pico queue send` and `pico queue work`. */
export async function queueCommands(traffic: Traffic): Promise<void> {
  const history = traffic.addHistory("command-jobs", { writes: "retried", reader: "worker", pollMs: WORKER_POLL_MS });
  await traffic.client.queue(history.name).create();
  writeWith(traffic, history, ["queue", "send", history.name]);
  readWith(traffic, history, ["queue", "work", history.name, "--concurrency", "4", "--", ...PRINT_JOB]);
}

/** A line counts as acknowledged at once, because the command must either store it or exit. */
function writeWith(traffic: Traffic, history: History, words: readonly string[]): void {
  const command = start(traffic, words);
  traffic.repeat(() => history.write(async (number) => command.write(`${number}\n`)));
}

function readWith(traffic: Traffic, history: History, words: readonly string[]): void {
  const output = start(traffic, words).child.stdout as Readable;
  createInterface({ input: output }).on("line", (line) => {
    const fields = line.split("\t");
    history.deliver(Number(fields.pop()), fields.join(" "));
  });
}

function start(traffic: Traffic, words: readonly string[]): PicoCommand {
  const command = new PicoCommand(words, commandVariables(traffic.entrance));
  traffic.inBackground(`pico ${words.slice(0, 3).join(" ")}`, async (signal) => {
    signal.addEventListener("abort", () => command.child.kill("SIGKILL"));
    const { exitCode, errors } = await command.ended;
    return `${exitCode}: ${errors.slice(-1000)}`;
  });
  return command;
}
