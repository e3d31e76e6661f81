/**
 * Clients that have only just begun to wait when their node goes, so that their first request has had no ordinary response. Each fault
 * gets new ones, which know only that node. They are processes, because the clients of one process share what they have learned.
 */

import { PicoClient } from "../../../../src/client/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { countConnections } from "../../../support/process-connections.ts";
import { commandVariables } from "../load-balancer/loads/commands.ts";
import { PythonClient } from "../load-balancer/loads/python-client.ts";
import type { Traffic } from "../load-balancer/traffic.ts";
import { PicoCommand } from "../pico-command.ts";

const WAIT_MS_MAX = 120_000;
/** Long enough for a process that has connected to send its request, and well short of the 20 s after which an empty wait ends. */
const REQUEST_MS = 5000;
const POLL_MS = 200;
const NUMBER = 4711;

export class IdleClients {
  #roundCount = 0;

  constructor(private readonly traffic: Traffic) {}

  /** Has workers and readers wait at `url` during `fault`. Throws unless each then gets what is sent to it. */
  async waitDuring(url: string, fault: () => Promise<void>): Promise<void> {
    const entrance = { ...this.traffic.entrance, url };
    const prefix = `idle-${++this.#roundCount}`;
    // A new stream usually belongs to the node that has created it, and then no redirect to an owner names the other nodes.
    const atNode = new PicoClient({ url, token: entrance.token, seams: { fetch: (target, init) => fetch(target, init) } });
    const names = { queue: `${prefix}-python`, stream: `/${prefix}` };
    const commandQueue = `${prefix}-command`;
    await atNode.stream(names.stream).create({ contentType: "text/plain" });
    for (const name of [names.queue, commandQueue]) await atNode.queue(name).create();

    await using stack = new AsyncDisposableStack();
    const waiting = new Set<string>();
    const pids: number[] = [];
    for (const target of ["queue", "stream"] as const) {
      const python = stack.use(await PythonClient.start({ ...entrance, names: { [target]: names[target] } }));
      const who = `Python's client of a ${target}`;
      waiting.add(who);
      pids.push(python.pid);
      python.onDelivered(target, () => waiting.delete(who));
    }
    for (const words of [
      ["queue", "work", commandQueue, "--", "/bin/cat"],
      ["read", names.stream, "--follow"],
    ]) {
      const command = new PicoCommand(words, commandVariables(entrance));
      stack.defer(() => void command.child.kill("SIGKILL"));
      const who = `pico ${words.join(" ")}`;
      waiting.add(who);
      pids.push(Number(command.child.pid));
      command.child.stdout?.once("data", () => waiting.delete(who));
    }

    // A busy machine can take long to start them, and a client that has never reached its only node cannot know the others.
    await Promise.all(pids.map((pid) => eventually(`process ${pid} has connected`, () => countConnections(pid) > 0, WAIT_MS_MAX, POLL_MS)));
    await Bun.sleep(REQUEST_MS);
    await fault();
    const { client } = this.traffic;
    await client.stream(names.stream).producer({ id: prefix }).append(String(NUMBER));
    for (const name of [names.queue, commandQueue]) await client.queue(name).send(NUMBER);
    await eventually(
      () => `these get what was sent to them: ${[...waiting].join(", ")}`,
      () => waiting.size === 0,
      WAIT_MS_MAX,
    );
  }
}
