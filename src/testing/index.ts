/** The entry point of `picomq/testing`: throwaway nodes for an application's tests. See `docs/guides/testing.md`. */
/// <reference lib="esnext.disposable" preserve="true" />
import { describeValue, invalidInput } from "../client/core/arguments/input.ts";
import { checkOptionNames } from "../client/core/arguments/option-names.ts";
import { checkInteger } from "../client/group/options.ts";
import { type ClientClock, PicoClient } from "../client/index.ts";
import { type Addresses, NodeProcess } from "./node-process.ts";
import { realClock } from "./real-clock.ts";
import { realNetwork } from "./real-fetch.ts";

// biome-ignore lint/performance/noBarrelFile: a package has one entry, and its files are not its interface.
export { failEachStepOnce } from "./fail-each-step.ts";
export { type FastForwardOptions, fastForward } from "./fast-forward.ts";

const START_TIMEOUT_MS_DEFAULT = 60_000;

/** The options of `startPico`. */
export interface StartPicoOptions {
  /** Flags of `pico serve`, one word to an element, such as `["--kafka-partitions", "4"]`. They override the defaults. */
  readonly flags?: readonly string[];
  /** The token of `client`, for a node whose flags require one. */
  readonly token?: string;
  /** The start fails if the node is not ready after this many milliseconds. @default 60000 */
  readonly timeoutMs?: number;
}

/** A running node. The address of a listener that a flag has turned off is empty. */
export interface TestPico extends AsyncDisposable {
  /** The URL of the Pico listener, for `new PicoClient({ url })`. */
  readonly url: string;
  /** A client of this node. Neither fake timers nor a mock of the global `fetch` affect it. */
  readonly client: PicoClient;
  /** The clock of `client`. Under fake timers, give it to a client of your own, as `seams: { clock }`. */
  readonly clock: ClientClock;
  /** The URL of the Durable Streams listener, for `new DurableStreamsClient({ url })`. */
  readonly durableStreamsUrl: string;
  /** The URL of the admin API, the dashboard and the metrics. */
  readonly adminUrl: string;
  /** The `host:port` of the Kafka listener. */
  readonly kafkaAddress: string;
  /** The endpoint for SQS clients. */
  readonly sqsUrl: string;
  /** Ends the node and removes its data. It may be called again. Rejects with the node's log if the node had failed by itself. */
  stop(): Promise<void>;
}

/**
 * Starts an empty node on free loopback ports, with its data in a temporary directory. It ignores `PICO_*` variables and the config
 * file. If `stop` is never called, the node and its data go when this process ends, even by `kill -9`.
 *
 * Rejects with the node's log if it does not start, and with `bad_request` for an invalid option.
 */
export async function startPico(options: StartPicoOptions = {}): Promise<TestPico> {
  checkOptionNames("startPico", options, ["flags", "token", "timeoutMs"]);
  const { flags = [], token, timeoutMs = START_TIMEOUT_MS_DEFAULT } = options;
  checkFlags(flags);
  checkInteger("timeoutMs", timeoutMs, 1);

  const node = new NodeProcess(flags);
  try {
    const addresses = await waitUntilReady(node, timeoutMs);
    const url = addresses.get("serving") ?? "";
    const client = new PicoClient({ url, token, seams: { clock: realClock, ...realNetwork() } });
    const stop = async (): Promise<void> => {
      if (!(await node.stop())) throw errorWithLog("the PicoMQ node failed before it was stopped", node);
    };
    node.unref();
    return {
      url,
      client,
      clock: realClock,
      durableStreamsUrl: addresses.get("durable streams") ?? "",
      adminUrl: addresses.get("admin") ?? "",
      kafkaAddress: addresses.get("kafka") ?? "",
      sqsUrl: addresses.get("sqs") ?? "",
      stop,
      [Symbol.asyncDispose]: stop,
    };
  } catch (error) {
    await node.stop();
    throw error;
  }
}

function checkFlags(flags: unknown): void {
  const example = '["--kafka-partitions", "4"]';
  if (!Array.isArray(flags)) throw invalidInput(`option flags is ${describeValue(flags)}; pass an array of strings, such as ${example}`);
  for (const [index, word] of flags.entries()) {
    if (typeof word !== "string") throw invalidInput(`flags[${index}] is ${describeValue(word)}; pass strings, such as ${example}`);
    if (word === "--protocol=ds" || (word === "--protocol" && flags[index + 1] === "ds")) {
      throw invalidInput("--protocol ds would leave the client without a listener; omit it, and use durableStreamsUrl");
    }
  }
}

async function waitUntilReady(node: NodeProcess, timeoutMs: number): Promise<Addresses> {
  let isTimedOut = false;
  const timer = realClock.schedule(timeoutMs, () => {
    isTimedOut = true;
    void node.stop();
  });
  const addresses = await node.ready;
  timer.cancel();
  if (isTimedOut) throw errorWithLog(`the PicoMQ node was not ready after ${timeoutMs} ms; raise timeoutMs if the machine is slow`, node);
  if (addresses === null) throw errorWithLog("the PicoMQ node did not start", node);
  return addresses;
}

function errorWithLog(summary: string, { log }: NodeProcess): Error {
  return new Error(log === "" ? summary : `${summary}\n${log}`);
}
