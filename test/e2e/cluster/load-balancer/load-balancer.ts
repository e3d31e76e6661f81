/** Runs a real load balancer with the configuration that operators are given, on loopback addresses. */
import { freePort } from "../../../../scripts/free-port.ts";
import { readShipped } from "../../../deploy/deploy-files.ts";
import { eventually } from "../../../support/eventually.ts";
import { closeSuite } from "../../../support/test-report.ts";
import { isInstalled, type ProxyKind, ReverseProxy, wholeNginxText } from "../../proxies/reverse-proxy.ts";
import { documentedBlock, fillIn } from "../../systems/documented-commands.ts";
import type { Ports } from "../node-process.ts";

const PAGE = "docs/operate/proxy.md";
const WAIT_MS_MAX = 120_000;

/** What the manual tells operators to add to `pico serve`. */
export const BALANCED_NODE_FLAGS: readonly string[] = documentedBlock(PAGE, "serve").split(" ").slice(2);

/** HAProxy adds this header to the responses of the Pico listener. It has the id of the node through which the request entered. */
export const ENTRY_NODE_HEADER = "x-entry-node";

export interface LoadBalancer extends AsyncDisposable {
  readonly url: string;
  readonly durableStreamsUrl: string;
  /** Waits until the health check of the node's Pico listener has this result. */
  untilNodeIs(nodeId: number, status: "UP" | "DOWN"): Promise<void>;
}

export interface Haproxy extends LoadBalancer {
  /** Returns the number of requests that clients have sent to the Pico listener. */
  readonly countRequests: () => Promise<number>;
}

/** Ends a test program if the load balancer is not installed. It then counts as skipped, or as failed if `CI` is set. */
export function exitWithout(kind: ProxyKind): void {
  if (isInstalled(kind)) return;
  console.log(`${kind} is not installed`);
  process.exit(process.env.CI === undefined ? closeSuite(0, 0, 1) : closeSuite(0, 1));
}

/** Takes the ports of up to three nodes, which need not be running. */
export async function startHaproxy(nodes: readonly Ports[]): Promise<Haproxy> {
  const picoPort = await freePort();
  const durableStreamsPort = await freePort();
  const statusPort = await freePort();
  const shipped = fillIn(readShipped("deploy/haproxy/haproxy.cfg"), {
    "bind :4437": `bind 127.0.0.1:${picoPort}\n  http-after-response set-header ${ENTRY_NODE_HEADER} %[srv_id]`,
    "bind :4438": `bind 127.0.0.1:${durableStreamsPort}`,
  });
  const local = shipped.replace(/^ *server node(\d) \S+:(\d+)/gm, (_, nodeId: string, shippedPort: string) => {
    const ports = nodes[Number(nodeId) - 1];
    if (ports === undefined) return "";
    const port = shippedPort === "4437" ? ports.pico : ports.durableStreams;
    return `server node${nodeId} 127.0.0.1:${port}`;
  });
  const statusPage = `frontend status\n bind 127.0.0.1:${statusPort}\n stats uri /\n`;
  const proxy = await ReverseProxy.startWith("haproxy", picoPort, () => local + statusPage);

  async function statisticOf(name: string, column: string): Promise<string | undefined> {
    const table = await (await fetch(`http://127.0.0.1:${statusPort}/;csv`)).text();
    const [columns = [], ...rows] = table.split("\n").map((line) => line.split(","));
    return rows.find(([listener, server]) => listener === "pico" && server === name)?.[columns.indexOf(column)];
  }

  return {
    url: proxy.url,
    durableStreamsUrl: `http://127.0.0.1:${durableStreamsPort}`,
    untilNodeIs: (nodeId, status) =>
      eventually(
        `HAProxy finds node ${nodeId} ${status}`,
        async () => (await statisticOf(`node${nodeId}`, "status")) === status,
        WAIT_MS_MAX,
      ),
    countRequests: async () => Number(await statisticOf("FRONTEND", "req_tot")),
    [Symbol.asyncDispose]: () => proxy.close(),
  };
}

/** Takes the ports of three nodes. */
export async function startNginx(nodes: readonly Ports[]): Promise<LoadBalancer> {
  const ports = { pico: await freePort(), durableStreams: await freePort() };
  const servers = (["pico", "durableStreams"] as const).map((listener) => {
    const addresses = Object.fromEntries(nodes.map((node, at) => [`10.0.0.${at + 1}:4438`, `127.0.0.1:${node[listener]}`]));
    return fillIn(documentedBlock(PAGE, "cluster"), {
      nodes: listener,
      "listen 4438": `listen 127.0.0.1:${ports[listener]}`,
      ...addresses,
    });
  });
  const proxy = await ReverseProxy.startWith("nginx", ports.pico, (directory) => wholeNginxText(directory, servers.join("\n")));
  return {
    url: proxy.url,
    durableStreamsUrl: `http://127.0.0.1:${ports.durableStreams}`,
    // nginx has no health checks.
    untilNodeIs: async () => {},
    [Symbol.asyncDispose]: () => proxy.close(),
  };
}
