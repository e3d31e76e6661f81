/** Entry of the executable: joins the command line to the process. */
import { systemClock } from "../lib/clock.ts";
import { systemRandom } from "../lib/random.ts";
import { fileDescriptorDestination } from "../lib/telemetry/log.ts";
import { type StartNode, startNode } from "../node/node.ts";
import { failureLine } from "./framework/format-error.ts";
import { LineQueue } from "./framework/log-buffer.ts";
import { standardInput, standardOutput } from "./framework/standard-streams.ts";
import { runProgram } from "./program.ts";

/** Where lines go: a command waits for whoever reads them. */
let errors = fileDescriptorDestination(2);
let output = fileDescriptorDestination(1);
/** Where they wait instead once a server starts. */
let queue: LineQueue | null = null;

const startServer: StartNode = (settings, log, stopping) => {
  queue = new LineQueue(systemClock, (lines) => log.warn("lines of the log were dropped: nobody took them", { lines }));
  errors = queue.to(standardOutput(2, systemClock));
  output = queue.to(standardOutput(1, systemClock));
  return startNode(settings, log, stopping);
};

/** A rejection that nobody handles leaves the state of the node unknown; the next start recovers. */
for (const event of ["unhandledRejection", "uncaughtException"] as const) {
  process.on(event, (error: unknown) => {
    errors.write(`${failureLine(error)}\n`);
    if (error instanceof Error && error.stack !== undefined) errors.write(`${error.stack}\n`);
    queue?.writeLast();
    process.exit(1);
  });
}

// Not awaited: bytecode, which halves the time of a start, is made only for a program without a top-level await.
void runProgram(process.argv.slice(2), {
  environment: process.env,
  workingDirectory: process.cwd(),
  clock: systemClock,
  random: systemRandom,
  input: standardInput(0, process.stdin.isTTY === true, systemClock),
  output: standardOutput(1, systemClock),
  isOutputTerminal: process.stdout.isTTY === true,
  errors: { write: (text) => errors.write(text) },
  isErrorsTerminal: process.stderr.isTTY === true,
  print: (line) => output.write(`${line}\n`),
  onStopSignal: (listener) => {
    for (const signal of ["SIGINT", "SIGTERM"] as const) process.on(signal, () => listener(signal));
  },
  exitAtOnce: (code) => process.exit(code),
  startNode: startServer,
}).then(async (exitCode) => {
  await queue?.whenWritten();
  process.exit(exitCode);
});
