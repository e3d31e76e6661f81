/**
 * Generates a client from each OpenAPI document with openapi-python-client, in its default configuration. There must be no warning and no
 * missing operation. Then `scenarios.py` uses the client on the listener that its document describes.
 *
 *   bun test/e2e/openapi/generated-client/run.ts
 */
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { delimiter, join } from "node:path";
import { ROOT } from "../../../services/auth/secure-cluster.ts";
import { CURRENT_PROGRAM } from "../../../support/pico-program.ts";
import { SuiteVerdicts } from "../../../support/test-report.ts";
import { freePorts, NodeProcess } from "../../cluster/node-process.ts";
import { closeWithout, installPythonTool, type PythonTool } from "../python-tools.ts";

const GENERATOR = "openapi-python-client";
const PACKAGE = "pico_api";
/** Generous, for a busy machine. */
const COMMAND_MS_MAX = 180_000;

interface Target {
  readonly documentUrl: string;
  /** Where the generated package goes. */
  readonly directory: string;
  /** The variables of `scenarios.py`. */
  readonly environment: Readonly<Record<string, string>>;
  /** Its classes that apply to the document. */
  readonly scenarios: readonly string[];
}

process.exit(await main());

async function main(): Promise<number> {
  const installed = await installPythonTool(GENERATOR, join(import.meta.dir, "requirements.txt"));
  if (installed.problem !== null) return closeWithout(GENERATOR, installed.problem);
  const directory = mkdtempSync(join(tmpdir(), "pico-generated-"));
  const ports = await freePorts();
  const node = new NodeProcess({
    program: CURRENT_PROGRAM,
    ports,
    dataDirectory: join(directory, "data"),
    logPath: join(directory, "log"),
    flags: ["--auth", "required", "--auth-bootstrap-token", ROOT],
  });
  const picoUrl = `http://127.0.0.1:${ports.pico}`;
  const adminUrl = `http://127.0.0.1:${ports.admin}`;
  const shared = { TOKEN: ROOT, PICO_URL: picoUrl, DURABLE_STREAMS_URL: `http://127.0.0.1:${ports.durableStreams}` };
  const targets: readonly Target[] = [
    {
      documentUrl: `${adminUrl}/openapi/pico.json`,
      directory: join(directory, "pico"),
      environment: { ...shared, BASE_URL: picoUrl },
      scenarios: ["Modules", "Streams", "Jobs", "Errors"],
    },
    {
      documentUrl: `${adminUrl}/openapi.json`,
      directory: join(directory, "admin"),
      environment: { ...shared, BASE_URL: adminUrl },
      scenarios: ["Modules", "Streams", "Jobs", "Errors", "OtherListeners"],
    },
  ];
  try {
    await node.ready();
    const verdicts = new SuiteVerdicts();
    for (const target of targets) await checkTarget(target, installed.tool, verdicts);
    return verdicts.close();
  } finally {
    await node.kill();
    rmSync(directory, { recursive: true, force: true });
  }
}

async function checkTarget(
  { documentUrl, directory, environment, scenarios }: Target,
  tool: PythonTool,
  verdicts: SuiteVerdicts,
): Promise<void> {
  const name = new URL(documentUrl).pathname;
  mkdirSync(directory);
  const run = async (command: readonly string[]) => {
    const child = Bun.spawn([...command], {
      cwd: directory,
      // The generator warns unless it finds its formatter on the PATH.
      env: { ...environment, PATH: tool.bin + delimiter + process.env.PATH, PYTHONPATH: directory },
      stdio: ["ignore", "pipe", "pipe"],
      timeout: COMMAND_MS_MAX,
    });
    const [stdout, stderr, exitCode] = await Promise.all([child.stdout.text(), child.stderr.text(), child.exited]);
    return exitCode === 0 ? [] : [`exit code ${exitCode}\n${stdout}${stderr}`];
  };

  const generate = ["generate", "--url", documentUrl, "--meta", "none", "--output-path", PACKAGE, "--fail-on-warning"];
  verdicts.judge(`${name} is generated without a warning`, await run([...tool.command, ...generate]));

  const described = await countOperations(documentUrl);
  const generated = [...new Bun.Glob("*/[a-z]*.py").scanSync(join(directory, PACKAGE, "api"))].length;
  verdicts.judge(`${name} has a module for each operation`, generated === described ? [] : [`${generated} of ${described}`]);

  for (const scenario of scenarios) {
    verdicts.judge(`${name}: ${scenario}`, await run([tool.python, join(import.meta.dir, "scenarios.py"), scenario]));
  }
}

async function countOperations(documentUrl: string): Promise<number> {
  const { paths } = (await (await fetch(documentUrl)).json()) as { paths: Record<string, object> };
  return Object.values(paths).flatMap((item) => Object.keys(item).filter((key) => key !== "servers")).length;
}
