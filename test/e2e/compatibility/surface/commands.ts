/** Exit codes and the output that scripts parse (`key=value` pairs, record lines, JSON), from real runs of the commands. */
import { join } from "node:path";
import { runPico, type Server, waitForNode } from "../checkout.ts";
import { jsonFacts, type Surface } from "./facts.ts";

/** Keys whose values are the same in every run. */
const STABLE_KEYS = /^(created|deleted|closed|start|next|type|name|cluster|outcome|slots|stream|to)$/;

function outputFacts(text: string): string[] {
  if (text.startsWith("{")) return jsonFacts(JSON.parse(text), false);
  return [
    ...[...text.matchAll(/(?<![\w-])(\w+)=([^\s\]]*)/g)].map(([pair, key = ""]) => (STABLE_KEYS.test(key) ? pair : `${key}=`)),
    // Records, the word before the pairs of a result, and the code and status of an error.
    ...(text.match(/^\d+\t.*|^(closed|trimmed|removed|\/\S+)(?= \w+=)|^pico: \w+ \(\d+\)/gm) ?? []),
  ];
}

type Run = (command: string, input?: string) => Promise<void>;

function runner(surface: Surface, checkout: string, environment: Record<string, string>): Run {
  return async (command, input = "") => {
    const { exitCode, stdout, stderr } = await runPico(checkout, command.split(" "), { environment, input });
    surface[`pico ${command}`] = [
      `exit ${exitCode}`,
      ...outputFacts(stdout).map((fact) => `stdout ${fact}`),
      // A usage error is prose, and may quote an example.
      ...(exitCode === 2 ? [] : outputFacts(stderr).map((fact) => `stderr ${fact}`)),
    ];
  };
}

export async function commandSurface(checkout: string, server: Server, dataDirectory: string, scratch: string): Promise<Surface> {
  const surface: Surface = {};
  const run = runner(surface, checkout, { PICO_ENDPOINT: server.pico, PICO_ADMIN_ENDPOINT: server.admin, PICO_TOKEN: "token" });
  const runDs = runner(surface, checkout, { PICO_ENDPOINT: server.ds });
  const runLocal = runner(surface, checkout, { PICO_DATA_DIR: dataDirectory, PICO_TO: join(scratch, "backup") });

  await run("create /c --content-type text/plain --ttl 86400");
  await run("append /c --retry-sec 60", "one\ntwo\n");
  await run("append /c --batch 10 --content-type text/plain", "three\n");
  await Promise.all([
    ...["head /c", "read /c --from 1", "ls --prefix /c --limit 5 --after /", "create /c", "admin stream /c"].map((command) => run(command)),
    runDs("--protocol ds read /c"),
    runDs("--protocol ds head /c"),
  ]);
  await Promise.all([run("trim /c --seq 1"), run("close /c"), run("admin gc hold --for 1h")]);
  await Promise.all([
    run("tail -f /c"),
    run("read /c --from 0"),
    run("admin gc status"),
    run("admin scrub --verify --delete-orphans --min-age 86400"),
  ]);
  await Promise.all([run("delete /c"), run("admin gc release"), run("admin set-slots 1 --slots 1"), run("admin scrub --show")]);
  await Promise.all([
    ...["head /missing", "trim /c", "--version", "admin cluster --long", "admin nodes --long", "admin gc status --json"].map((command) =>
      run(command),
    ),
    runLocal("backup"),
  ]);
  return surface;
}

/** Restores the metadata of a stopped node from its mirror into a new database. */
export async function restoreSurface(checkout: string, dataDirectory: string, scratch: string): Promise<Surface> {
  const surface: Surface = {};
  await runner(surface, checkout, { PICO_DATA_DIR: dataDirectory, PICO_META_URL: `sqlite:${join(scratch, "restored.db")}` })(
    "restore --json",
  );
  return surface;
}

/** The commands that need two nodes. Stops `other`, which is node 2. */
export async function clusterCommandSurface(checkout: string, owner: Server, other: Server): Promise<Surface> {
  const surface: Surface = {};
  const run = runner(surface, checkout, { PICO_ADMIN_ENDPOINT: owner.admin });
  await fetch(`${owner.pico}/moved-by-command`, { method: "PUT", body: "x" });
  await run("admin transfer /moved-by-command --to-node 2 --wait");
  await other.stop("SIGTERM");
  await waitForNode(owner, 2, "ended");
  await run("admin remove-node 2");
  return surface;
}
