/** Installs the pinned third-party programs under `.cache/` on first use. Later calls need no network. */
import { dirname, join } from "node:path";
import { jarsOf } from "../../api/kafka/support/jars.ts";
import { runPip } from "../../support/python-environment.ts";
import { installNpmDriver, installOnce, installPythonDriver, runTool } from "../interop/clients/install.ts";

const JAVASCRIPT_PACKAGES = ["@aws-sdk/client-sqs@3.1193.0", "sqs-consumer@14.2.8"];
/** As in `python/requirements.txt`. */
const MOTO = "moto-5.2.7";
export const ELASTICMQ_VERSION = "1.7.1";

export const PYTHON_SOURCES = join(import.meta.dir, "python");

/** Returns the directory that has `python`, `aws` and `celery`. */
export async function installPython(): Promise<string> {
  const [python = ""] = await installPythonDriver(PYTHON_SOURCES, "sqs-python");
  return dirname(python);
}

/** Returns the command line of the driver. */
export async function installJavaScript(): Promise<readonly string[]> {
  return ["node", await installNpmDriver(join(import.meta.dir, "javascript"), "sqs-javascript", JAVASCRIPT_PACKAGES)];
}

/** Returns the directory that has moto's `tests`, which only its source distribution contains. */
export async function installMotoTests(): Promise<string> {
  const python = join(await installPython(), "python");
  return installOnce(`${MOTO}-tests`, async (staging) => {
    await runPip(python, ["download", "--no-deps", "--no-binary", "moto", "--dest", staging, MOTO.replace("-", "==")]);
    const members = ["tests/__init__.py", "tests/test_sqs"].map((path) => `${MOTO}/${path}`);
    await runTool(["tar", "-xzf", join(staging, `${MOTO}.tar.gz`), "-C", staging, "--strip-components=1", ...members]);
  });
}

export function installElasticMq(): Promise<string> {
  return jarsOf("elasticmq", [`org.elasticmq:elasticmq-server_2.13:${ELASTICMQ_VERSION}`]);
}
