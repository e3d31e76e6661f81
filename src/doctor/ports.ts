/** The addresses of the listeners: free, or taken, and by whom. */
import { createServer } from "node:net";
import { Type as t } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { ClusterAnswer } from "../admin/schemas/cluster.ts";
import { formatListenAddress, type ListenAddress, type Settings } from "../config/settings.ts";
import { messageOf } from "../lib/errors.ts";
import { errnoOf } from "../storage/file/errors.ts";
import type { Finding } from "./finding.ts";

/** A node answers at once; what does not is another program. */
const ANSWER_MS_MAX = 2000;

interface Listener {
  readonly what: string;
  readonly flag: string;
  readonly listen: ListenAddress;
  /** A request that changes nothing, and what a node answers to it. */
  readonly method: string;
  readonly path: string;
  readonly isOurs: (response: Response, text: string) => boolean;
}

const NodeIdentity = t.Pick(ClusterAnswer, ["clusterIdentity", "nodeId"]);

/** Whether the node that answers on the admin listener is the one of these settings, on the database of this identity; null: nobody tells. */
export async function isNodeOf({ admin, nodeId }: Settings, clusterIdentity: string | null): Promise<boolean | null> {
  const answer = admin === null ? null : await ask(admin.listen, "GET", "/admin/cluster");
  const told = answer === null ? null : parseJson(answer.text);
  if (!Value.Check(NodeIdentity, told) || told.clusterIdentity === null || clusterIdentity === null) return null;
  return told.clusterIdentity === clusterIdentity && told.nodeId === nodeId;
}

/** `isRunning`: a node runs on the places that were named; null: that is not known. */
export async function* examinePorts(settings: Settings, isRunning: boolean | null): AsyncGenerator<Finding, void, undefined> {
  for (const listener of listenersOf(settings)) yield await examinePort(listener, isRunning);
}

function listenersOf({ pico, durableStreams, admin }: Settings): readonly Listener[] {
  return [
    pico === null
      ? []
      : [{ what: "pico listener", flag: "--listen", listen: pico.listen, method: "GET", path: "/?limit=1", isOurs: isListOfStreams }],
    durableStreams === null
      ? []
      : [{ ...DURABLE_STREAMS, flag: pico === null ? "--listen" : "--ds-listen", listen: durableStreams.listen }],
    admin === null
      ? []
      : [{ what: "admin listener", flag: "--admin-listen", listen: admin.listen, method: "GET", path: "/health", isOurs: isHealth }],
  ].flat();
}

const DURABLE_STREAMS = {
  what: "ds listener",
  method: "OPTIONS",
  path: "/pico-doctor",
  isOurs: ({ headers }: Response) => /Stream-Next-Offset/i.test(headers.get("access-control-expose-headers") ?? ""),
};

function isListOfStreams(_: Response, text: string): boolean {
  return /^\{"items":\[/.test(text);
}

function isHealth({ status }: Response, text: string): boolean {
  return status === 200 && text.trim() === "ok";
}

async function examinePort(listener: Listener, isRunning: boolean | null): Promise<Finding> {
  const { what, flag, listen } = listener;
  const address = formatListenAddress(listen);
  if (listen.port === 0) return { level: "ok", what, detail: `${address}: any free port` };
  const refusal = await tryBind(listen);
  if (refusal === null) return { level: "ok", what, detail: `${address} is free` };
  if (errnoOf(refusal) !== "EADDRINUSE") {
    const remedy =
      errnoOf(refusal) === "EACCES" ? "take a port above 1023, or give the program the right" : "name an address of this machine";
    return {
      level: "fail",
      what,
      detail: `${address} cannot be listened on (${errnoOf(refusal) ?? messageOf(refusal)}); ${remedy} with ${flag}`,
    };
  }
  const answer = await ask(listen, listener.method, listener.path);
  const isNode = answer !== null && listener.isOurs(answer.response, answer.text);
  if (isNode && isRunning === true)
    return { level: "ok", what, detail: `${address} is taken by a pico node, and one runs on these places` };
  const remedy = `stop it (ss -ltnp shows which), or give another port with ${flag}`;
  if (isNode && isRunning === null)
    return {
      level: "warn",
      what,
      detail: `${address} is taken by a pico node, which may be that of these places; if it is another, ${remedy}`,
    };
  const who = isNode ? "a pico node that runs on other places" : "another program";
  return { level: "fail", what, detail: `${address} is taken by ${who}; ${remedy}` };
}

/** Binds for a moment; resolves with what hindered it. */
function tryBind({ host, port }: ListenAddress): Promise<unknown> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", resolve);
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(null)));
  });
}

/** Null without an answer. */
async function ask(listen: ListenAddress, method: string, path: string): Promise<{ response: Response; text: string } | null> {
  try {
    const response = await fetch(`http://${formatListenAddress(toReachable(listen))}${path}`, {
      method,
      signal: AbortSignal.timeout(ANSWER_MS_MAX),
    });
    return { response, text: await response.text() };
  } catch {
    return null;
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return null;
  }
}

/** Every address is also this machine's own. */
function toReachable({ host, port }: ListenAddress): ListenAddress {
  if (host === "0.0.0.0") return { host: "127.0.0.1", port };
  return host === "::" ? { host: "::1", port } : { host, port };
}
