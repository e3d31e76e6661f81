/**
 * Runs `rules.ts` with the group members of each client, against a real node.
 *
 *   bun test/e2e/group-rules/run.ts [--client typescript|python|asyncio] [--only PART_OF_A_NAME]
 */
import { join } from "node:path";
import { parseArgs } from "node:util";
import { mapConcurrently } from "../../../src/lib/async/map-concurrently.ts";
import { ServeProcess } from "../../client/serve-process.ts";
import { CURRENT_PROGRAM } from "../../support/pico-program.ts";
import { SuiteVerdicts } from "../../support/test-report.ts";
import { pythonWithSources } from "../python/environments.ts";
import { ClientProcess } from "./remote-member.ts";
import { RULES, type Rule } from "./rules.ts";
import { Stage, WAIT_MS_MAX } from "./stage.ts";

const CONCURRENT_RULES = 12;

const { values: flags } = parseArgs({ options: { client: { type: "string" }, only: { type: "string", default: "" } } });

/** Returns the problems. */
async function play(rule: Rule, url: string, client: ClientProcess, otherClient: ClientProcess): Promise<string[]> {
  await using stage = new Stage(url, client, otherClient);
  const playing = rule.play(stage).then(
    () => [],
    (error: unknown) => [String(error)],
  );
  return await Promise.race([playing, Bun.sleep(WAIT_MS_MAX).then(() => ["it has not ended"])]);
}

async function runRules(url: string): Promise<number> {
  // The environment has only the client's requirements, so the rules of workers share it.
  const pythonCommand = [...(await pythonWithSources("worker-rules")), join(import.meta.dir, "member.py")];
  using typescript = new ClientProcess("typescript", [process.execPath, join(import.meta.dir, "member.ts")]);
  using python = new ClientProcess("python", pythonCommand);
  using asyncio = new ClientProcess("asyncio", [...pythonCommand, "asyncio"]);
  const clients = [typescript, python, asyncio].filter(({ name }) => name === (flags.client ?? name));
  if (clients.length === 0) throw new Error(`unknown client ${flags.client}; pass typescript, python or asyncio`);
  const cases = RULES.filter(({ name }) => name.includes(flags.only)).flatMap((rule) => clients.map((client) => ({ rule, client })));
  const verdicts = new SuiteVerdicts();
  await mapConcurrently(cases, CONCURRENT_RULES, async ({ rule, client }) => {
    verdicts.judge(`${client.name}: ${rule.name}`, await play(rule, url, client, client === typescript ? python : typescript));
  });
  return verdicts.close();
}

const server = await ServeProcess.start(CURRENT_PROGRAM, ["--no-kafka"]);
process.exit(await runRules(server.picoUrl).finally(() => server.remove()));
