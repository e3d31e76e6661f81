/** The rows about the admin API. */
import { eventually } from "../../support/eventually.ts";
import { type Actions, requireListed, type Way } from "./action.ts";
import { createStream } from "./stream-actions.ts";

const INSPECTING_PATHS = ["cluster", "activity", "warnings", "audit", "history?kind=queue", "space", "transactions", "outbox"];
const INSPECTING_COMMANDS = ["cluster", "space", "transactions", "gc status"];

const get =
  (path: string): Way =>
  (caller) =>
    caller.admin("GET", path);

const command =
  (line: string): Way =>
  (caller) =>
    caller.pico(`admin ${line}`);

/** The cluster has nothing to remove, so a request that is allowed gets as far as looking for it, and fails with this text. */
function untilMissing(text: string, way: Way): Way {
  return (caller, scene) => way(caller, scene).catch((error: unknown) => (String(error).includes(text) ? null : Promise.reject(error)));
}

const chooseOtherNode: Way = async (caller, scene) => {
  await eventually("both nodes are known", async () => (await caller.admin("GET", "/admin/nodes")).nodes.length === 2);
  await createStream(caller, scene);
  const { nodeId } = await caller.admin("GET", `/admin/streams${scene.stream}`);
  return nodeId === 1 ? 2 : 1;
};

const createToken: Way = (caller, { name }) => caller.issue(name, { audiences: ["admin"], ops: ["node_read"] });

export const ADMIN_ACTIONS: Actions = {
  "read the metrics": { ways: { HTTP: get("/metrics") } },
  "inspect the cluster": {
    ways: Object.fromEntries([
      ...INSPECTING_PATHS.map((path) => [`GET /admin/${path}`, get(`/admin/${path}`)]),
      ...INSPECTING_COMMANDS.map((line) => [`pico admin ${line}`, command(line)]),
    ]),
  },
  "see the hold on garbage collection, or a scrub": {
    ways: { "HTTP, hold": get("/admin/gc"), "HTTP, scrub": get("/admin/scrub"), pico: command("scrub --show") },
  },
  "list the nodes": { ways: { HTTP: get("/admin/nodes"), pico: command("nodes") } },
  "inspect a stream": {
    prepare: createStream,
    ways: {
      HTTP: (caller, { stream }) => caller.admin("GET", `/admin/streams${stream}`),
      pico: (caller, { stream }) => caller.pico(`admin stream ${stream}`),
    },
  },
  "move a stream": {
    needsCluster: true,
    prepare: chooseOtherNode,
    ways: {
      HTTP: (caller, { stream, prepared }) => caller.admin("POST", "/admin/transfer", { stream, toNode: Number(prepared) }),
      pico: (caller, { stream, prepared }) => caller.pico(`admin transfer ${stream} --to-node ${prepared}`),
    },
  },
  "move a stream, and wait for it": {
    needsCluster: true,
    prepare: chooseOtherNode,
    ways: { pico: (caller, { stream, prepared }) => caller.pico(`admin transfer ${stream} --to-node ${prepared} --wait`) },
  },
  "change a node's slots": {
    ways: { HTTP: (caller) => caller.admin("POST", "/admin/nodes/1", { slots: 2 }), pico: command("set-slots 1 --slots 1") },
  },
  "remove a node": {
    ways: {
      HTTP: untilMissing("no node 7", (caller) => caller.admin("DELETE", "/admin/nodes/7")),
      pico: untilMissing("no node 7", command("remove-node 7")),
    },
  },
  "hold or release garbage collection": {
    ways: {
      HTTP: (caller) => caller.admin("POST", "/admin/gc", { holdSeconds: 1 }),
      pico: (caller) => caller.pico("admin gc hold").then(() => caller.pico("admin gc release")),
    },
  },
  "release what is kept after a loss": {
    ways: {
      HTTP: untilMissing("nothing is kept", (caller) => caller.admin("DELETE", "/admin/gc/kept/wal-7@1")),
      pico: untilMissing("nothing is kept", command("gc release wal-7@1")),
    },
  },
  "start a scrub": {
    prepare: (caller) => eventually("the last scrub has ended", async () => !(await caller.admin("GET", "/admin/scrub")).running),
    ways: { HTTP: (caller) => caller.admin("POST", "/admin/scrub", {}), pico: command("scrub") },
  },
  "let a restored cluster write to its `--files`": {
    ways: { HTTP: (caller) => caller.admin("POST", "/admin/files", { claim: true }), pico: command("claim-files") },
  },
  "list tokens": {
    prepare: createToken,
    ways: {
      HTTP: (caller, { name }) => requireListed(caller.admin("GET", "/admin/tokens"), `"${name}"`),
      pico: (caller, { name }) => requireListed(caller.pico("admin tokens ls"), name),
    },
  },
  "issue a token within its own scope": {
    ways: {
      HTTP: (caller, { name }) => caller.issue(name, { audiences: ["admin"], tokens: [{ exact: name }], ops: ["issue_token"] }),
      pico: (caller, { name }) =>
        caller.pico(`admin tokens issue ${name} --scope {"audiences":["admin"],"tokens":[{"exact":"${name}"}],"ops":["issue_token"]}`),
    },
  },
  "revoke a token": {
    prepare: createToken,
    ways: {
      HTTP: (caller, { name }) => caller.admin("DELETE", `/admin/tokens/${name}`),
      pico: (caller, { name }) => caller.pico(`admin tokens revoke ${name}`),
    },
  },
};
