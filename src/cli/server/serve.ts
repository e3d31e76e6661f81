/**
 * The lifecycle of `pico serve`: starts a node, prints its addresses, and stops it on a signal. Lines that users and scripts wait
 * for go to stdout; everything else is logged.
 *
 * The first SIGINT or SIGTERM stops the node gracefully. A second one exits immediately, which is safe because the next start
 * recovers as after a crash. SIGHUP reloads the TLS files; without any, it ends only a node on a terminal, which may have closed.
 */

import type { Logger } from "../../lib/telemetry/log.ts";
import { type Settings, schemeOf } from "../../node/config/settings.ts";
import type { RunningNode, StartNode } from "../../node/node.ts";
import { EXIT_CODE_INTERRUPTED, type ServeProcess } from "../framework/program-process.ts";

/**
 * Signals within this window count as one. A script runner may forward a Ctrl-C that the terminal has already sent to the whole
 * process group, and the duplicates arrive within milliseconds.
 */
const DUPLICATE_SIGNAL_MS = 100;

type AnnouncedSettings = Pick<Settings, "tls"> & Partial<Pick<Settings, "pico" | "durableStreams">>;

/** Resolves with exit code 0 after a graceful stop. Rejects if the node fails to start, fails while running, or fails to stop. */
export async function serve(settings: Settings, log: Logger, start: StartNode, self: ServeProcess): Promise<number> {
  const stopSignal = firstStopSignal(self);
  const stopping = new AbortController();
  const starting = start(settings, log, stopping.signal);
  starting.catch(() => {}); // Awaited below; a signal may come first.
  if (settings.tls !== undefined) {
    self.onReloadSignal?.(
      () =>
        void starting.then(
          (node) => node.reloadTls(),
          () => {},
        ),
    );
  } else if (self.hasControllingTerminal?.() !== true) {
    self.onReloadSignal?.(() => log.warn("ignoring SIGHUP, because there are no TLS files to reload; send SIGTERM to stop the node"));
  }
  const first = await Promise.race([starting, stopSignal]);
  if (typeof first === "string") {
    stopping.abort();
    const deadline = self.clock.schedule(settings.stopTimeoutSeconds * 1000, () => self.exitImmediately(EXIT_CODE_INTERRUPTED));
    const node = await starting.catch((error: unknown) => {
      // Any other cause of the failure will recur at the next start.
      log.info("startup interrupted", { reason: first, error });
      return null;
    });
    deadline.cancel();
    if (node !== null) return stop(node, first, self);
    self.print("shutting down");
    return 0;
  }

  announce(first, settings, self);
  const end = await Promise.race([stopSignal, first.stopped]);
  if (typeof end === "string") return stop(first, end, self);
  throw end.error;
}

/** Prints a line for each listener. */
export function announce(node: Pick<RunningNode, "addresses">, settings: AnnouncedSettings, self: ServeProcess): void {
  const { pico, durableStreams, admin, kafka, kafkaAdvertised, sqs } = node.addresses;
  const scheme = schemeOf(settings);
  const main = pico ?? durableStreams;
  const mainUrl = (settings.pico ?? settings.durableStreams)?.advertisedUrl;
  if (main !== null) self.print(`serving on ${scheme}://${main} (advertised ${mainUrl ?? `${scheme}://${main}`})`);
  if (pico !== null && durableStreams !== null) {
    const url = settings.durableStreams?.advertisedUrl ?? `${scheme}://${durableStreams}`;
    self.print(`durable streams on ${scheme}://${durableStreams} (advertised ${url})`);
  }
  if (admin !== null) self.print(`admin on ${scheme}://${admin}`);
  if (kafka !== null) self.print(`kafka on ${kafka} (advertised ${kafkaAdvertised})`);
  if (sqs !== undefined) self.print(`sqs on ${scheme}://${sqs}`);
}

async function stop(node: RunningNode, signal: string, self: ServeProcess): Promise<number> {
  self.print("shutting down");
  await node.stop(signal);
  return 0;
}

/** Resolves on the first signal. A later one exits the process. */
export function firstStopSignal(self: ServeProcess): Promise<string> {
  return new Promise((resolve) => {
    let firstAtMs: number | null = null;
    self.onStopSignal((signal) => {
      const nowMs = self.clock.monotonicMs();
      if (firstAtMs === null) {
        firstAtMs = nowMs;
        resolve(signal);
      } else if (nowMs - firstAtMs > DUPLICATE_SIGNAL_MS) {
        self.exitImmediately(EXIT_CODE_INTERRUPTED);
      }
    });
  });
}
