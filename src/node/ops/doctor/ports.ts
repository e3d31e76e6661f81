/** Checks whether each listen address is free, and if not, what is using it. */
import { createServer } from "node:net";
import { Type as t } from "@sinclair/typebox";
import { Value } from "@sinclair/typebox/value";
import { errnoOf } from "../../../io/storage/file/errors.ts";
import { tryParseJson } from "../../../lib/encoding/json-value.ts";
import { messageOf } from "../../../lib/errors.ts";
import { ClusterResponse } from "../../admin/schemas/cluster.ts";
import { isAutomaticNodeId } from "../../config/node-id.ts";
import { formatListenAddress, type KafkaListenerSettings, type ListenAddress, type Settings } from "../../config/settings.ts";
import type { Finding } from "./finding.ts";

/** A node responds quickly, so a slower listener is assumed to be another program. */
const PROBE_TIMEOUT_MS = 2000;

interface Listener {
  readonly what: string;
  readonly flag: string;
  readonly listen: ListenAddress;
  /** A read-only request, and a test that recognizes a node's response to it. */
  readonly method: string;
  readonly path: string;
  readonly isOurs: (response: Response, text: string) => boolean;
}

interface Reply {
  readonly response: Response;
  readonly text: string;
}

const NodeIdentity = t.Pick(ClusterResponse, ["clusterIdentity", "nodeId", "nodeEpoch"]);

/**
 * Returns whether the node on the admin address has this node id and database identity, or null if that cannot be determined. With
 * `--node-id auto`, any automatic id matches.
 */
export async function isNodeOf({ admin, nodeId, isNodeIdAutomatic }: Settings, clusterIdentity: string | null): Promise<boolean | null> {
  const reply = admin === null ? null : await probe(admin.listen, "GET", "/admin/cluster");
  const identity = reply === null ? null : tryParseJson(reply.text);
  if (!Value.Check(NodeIdentity, identity) || identity.clusterIdentity === null || clusterIdentity === null) return null;
  if (identity.clusterIdentity !== clusterIdentity) return false;
  if (isNodeIdAutomatic !== true) return identity.nodeId === nodeId;
  // An automatic node has no id until it has registered.
  return identity.nodeEpoch === 0 ? null : isAutomaticNodeId(identity.nodeId);
}

/** `isRunning` is whether a node is running on the configured data, or null if unknown. */
export async function* checkPorts(settings: Settings, isRunning: boolean | null): AsyncGenerator<Finding, void, undefined> {
  for (const listener of listenersOf(settings)) yield await checkPort(listener, isRunning);
  if (settings.kafka) yield await checkKafkaPort(settings.kafka, isRunning);
}

function listenersOf({ pico, durableStreams, admin, sqs }: Settings): readonly Listener[] {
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
    sqs ? [{ what: "sqs listener", flag: "--sqs-listen", listen: sqs.listen, method: "GET", path: "/", isOurs: isSqsError }] : [],
  ].flat();
}

const DURABLE_STREAMS = {
  what: "ds listener",
  method: "OPTIONS",
  path: "/pico-doctor",
  isOurs: ({ headers }: Response) => /Stream-Next-Offset/i.test(headers.get("access-control-expose-headers") ?? ""),
};

function isListOfStreams({ status }: Response, text: string): boolean {
  return status === 401 ? text.startsWith('{"error":"unauthenticated"') : /^\{"items":\[/.test(text);
}

function isSqsError(_: Response, text: string): boolean {
  return /This is an SQS endpoint|pico auth sqs-keys/.test(text);
}

function isHealth({ status }: Response, text: string): boolean {
  return status === 200 && text.trim() === "ok";
}

/** Returns null if the address is in use. */
async function checkBind({ what, flag, listen }: Pick<Listener, "what" | "flag" | "listen">): Promise<Finding | null> {
  const address = formatListenAddress(listen);
  if (listen.port === 0) return { level: "ok", what, detail: `${address}: any free port` };
  const bindError = await tryBind(listen);
  if (bindError === null) return { level: "ok", what, detail: `${address} is free` };
  if (errnoOf(bindError) !== "EADDRINUSE") {
    const remedy =
      errnoOf(bindError) === "EACCES" ? "grant permission to bind it, or choose a port above 1023" : "choose an address of this machine";
    return {
      level: "fail",
      what,
      detail: `cannot listen on ${address} (${errnoOf(bindError) ?? messageOf(bindError)}); ${remedy} with ${flag}`,
    };
  }
  return null;
}

/** Nothing in Kafka's protocol tells a pico node from another broker, so the occupant is not asked. */
async function checkKafkaPort({ listen, isPortOptional }: KafkaListenerSettings, isRunning: boolean | null): Promise<Finding> {
  const what = "kafka listener";
  const finding = await checkBind({ what, flag: "--kafka-listen", listen });
  if (finding !== null) return finding;
  const inUse = `${formatListenAddress(listen)} is in use`;
  if (isRunning === true) return { level: "ok", what, detail: `${inUse}, and a node is running on this data` };
  if (isPortOptional === true)
    return { level: "ok", what, detail: `${inUse}, so the node will take a free port; --kafka-listen chooses one` };
  const remedy = "stop that program (ss -ltnp shows it), or choose another port with --kafka-listen";
  if (isRunning === null) return { level: "warn", what, detail: `${inUse}, perhaps by this node; if not, ${remedy}` };
  return { level: "fail", what, detail: `${inUse}; ${remedy}` };
}

async function checkPort(listener: Listener, isRunning: boolean | null): Promise<Finding> {
  const { what, flag, listen } = listener;
  const address = formatListenAddress(listen);
  const finding = await checkBind(listener);
  if (finding !== null) return finding;
  const reply = await probe(listen, listener.method, listener.path);
  const isNode = reply !== null && listener.isOurs(reply.response, reply.text);
  if (isNode && isRunning === true)
    return { level: "ok", what, detail: `${address} is in use by a pico node, and a node is running on this data` };
  const remedy = `stop it (ss -ltnp shows the process), or choose another port with ${flag}`;
  if (isNode && isRunning === null)
    return {
      level: "warn",
      what,
      detail: `${address} is in use by a pico node, which may be this one; if it is not, ${remedy}`,
    };
  const occupant = isNode ? "a pico node that runs on other data" : "another program";
  return { level: "fail", what, detail: `${address} is in use by ${occupant}; ${remedy}` };
}

/** Binds the address briefly. Resolves with the error, or null on success. */
function tryBind({ host, port }: ListenAddress): Promise<unknown> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once("error", resolve);
    server.listen({ host, port, exclusive: true }, () => server.close(() => resolve(null)));
  });
}

/** Returns null if there is no response. Tries both schemes, because the running node may have other TLS flags than the checked ones. */
async function probe(listen: ListenAddress, method: string, path: string): Promise<Reply | null> {
  const target = formatListenAddress(toReachable(listen)) + path;
  return (await request(`http://${target}`, method)) ?? request(`https://${target}`, method);
}

async function request(url: string, method: string): Promise<Reply | null> {
  try {
    const response = await fetch(url, {
      method,
      // The request carries no secret, and the certificate need not name the listen address.
      tls: { rejectUnauthorized: false },
      signal: AbortSignal.timeout(PROBE_TIMEOUT_MS),
    });
    return { response, text: await response.text() };
  } catch {
    return null;
  }
}

/** Maps a wildcard address to loopback. */
function toReachable({ host, port }: ListenAddress): ListenAddress {
  if (host === "0.0.0.0") return { host: "127.0.0.1", port };
  return host === "::" ? { host: "::1", port } : { host, port };
}
