/** Everything that needs a running server. Node 1 is configured by flags and node 2 by environment variables, so both are exercised. */
import { join } from "node:path";
import { freePort } from "../../../../scripts/free-port.ts";
import { eventually } from "../../../support/eventually.ts";
import { getJson, type Server, startServer, WAIT_MS_MAX, waitForNode } from "../checkout.ts";
import { clusterCommandSurface, commandSurface, restoreSurface } from "./commands.ts";
import type { Surface } from "./facts.ts";
import { clusterHttpSurface, httpSurface, REQUEST_BYTES_MAX } from "./http.ts";
import { metricsSurface } from "./metrics.ts";
import { openApiSurface } from "./openapi.ts";

export interface ServerSurfaces {
  readonly http: Surface;
  readonly openapi: Surface;
  readonly output: Surface;
  readonly metrics: Surface;
}

async function settings(dataDirectory: string, nodeId: number): Promise<[string, string][]> {
  const pico = `127.0.0.1:${await freePort()}`;
  const ds = `127.0.0.1:${await freePort()}`;
  return Object.entries({
    "node-id": String(nodeId),
    "node-epoch": String(Date.now()),
    "cluster-id": "picomq",
    "data-dir": dataDirectory,
    "meta-url": `sqlite:${dataDirectory}/meta.db`,
    storage: `-2@file://${dataDirectory}/objects`,
    wal: `0@file://${dataDirectory}/${nodeId === 1 ? "wal" : "other-wal"}`,
    mirror: "on",
    routing: "redirect",
    protocol: "pico",
    listen: pico,
    "http-address": `http://${pico}`,
    "ds-listen": ds,
    "ds-http-address": `http://${ds}`,
    "admin-listen": "127.0.0.1:0",
    "cors-origin": "https://app.example",
    "admin-cors-origin": "https://app.example",
    "allowed-host": "app.example",
    slots: "1",
    backlog: "128",
    "failover-timeout-ms": "60000",
    "long-poll-timeout-sec": "25",
    "sse-max-duration-sec": "55",
    "max-chunk-size": "65536",
    "max-request-size": String(REQUEST_BYTES_MAX),
    "wal-cache-size": "209715200",
    "block-cache-size": "104857600",
    "wal-upload-threshold": "104857600",
    "wal-upload-interval-ms": "0",
    "scrub-interval-sec": "0",
    "shutdown-drain-sec": "0",
    "stop-timeout-sec": "120",
    "log-format": "json",
    "log-level": "info",
  });
}

async function startWithFlags(checkout: string, dataDirectory: string): Promise<Server> {
  return startServer(
    checkout,
    (await settings(dataDirectory, 1)).flatMap(([name, value]) => [`--${name}`, value]),
  );
}

async function startWithVariables(checkout: string, dataDirectory: string): Promise<Server> {
  const variables = (await settings(dataDirectory, 2)).map(([name, value]) => [`PICO_${name.toUpperCase().replaceAll("-", "_")}`, value]);
  return startServer(checkout, [], { environment: Object.fromEntries(variables) });
}

export async function serverSurfaces(checkout: string, scratch: string): Promise<ServerSurfaces> {
  const dataDirectory = join(scratch, "data");
  await using first = await startWithFlags(checkout, dataDirectory);
  await eventually(
    "node 1 holds the lease and has mirrored the log",
    async () => {
      const cluster = await getJson<{ leaseHolder: boolean; mirror: { coveredIndex: number } | null }>(`${first.admin}/admin/cluster`);
      return cluster.leaseHolder && (cluster.mirror?.coveredIndex ?? 0) > 0;
    },
    WAIT_MS_MAX,
  );
  await waitForNode(first, 1, "live");
  const http = await httpSurface(first);
  const output = await commandSurface(checkout, first, dataDirectory, scratch);

  // With no other streams, the balancer has nothing to move while the transfers are probed.
  for (const name of ["/p", "/d-fork", "/d-closed"]) await fetch(first.pico + name, { method: "DELETE" });
  await using second = await startWithVariables(checkout, dataDirectory);
  await waitForNode(first, 2, "live");
  Object.assign(http, await clusterHttpSurface(first, second));
  Object.assign(output, await clusterCommandSurface(checkout, first, second));
  const openapi = await openApiSurface(first.admin);
  const metrics = await metricsSurface(first.admin);

  await first.stop("SIGTERM");
  Object.assign(output, await restoreSurface(checkout, dataDirectory, scratch));
  return { http, output, openapi, metrics };
}
