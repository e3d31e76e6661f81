/**
 * Stand-ins for the public images that the Dockerfiles and the Compose files name, because the engine can reach no registry. Each is a
 * minimal Debian with the image's program. Those for builds also bring what the build would download.
 */
import { readFileSync, realpathSync } from "node:fs";
import { join } from "node:path";
import { BUN_VERSION } from "../../../../bin/bun-process.mjs";
import { GO_BUILD_ENVIRONMENT } from "../../../../scripts/go-build.ts";
import { MINIO_MODULE } from "../../../../scripts/minio.ts";
import { ROOT } from "../../../../scripts/test-files.ts";
import { downloadGoModules, installDebianRoot } from "../install.ts";
import { runCommand } from "../run-command.ts";
import { installPostgres } from "../servers.ts";
import type { Shell } from "../shell.ts";

/** Its value identifies a stand-in. The images that are built on one inherit it. */
const STAND_IN_LABEL = "picomq.test.cached";
const STABLE_DEBIAN = "debian:stable-slim";
const SYSTEM_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

interface StandIn {
  readonly tag: string;
  /** Files and directories of the machine, by their paths in the image. */
  readonly files: Readonly<Record<string, string>>;
  /** Dockerfile instructions. */
  readonly instructions: readonly string[];
  /** The image is imported again if this changes. */
  readonly version: string;
}

/** Imports those that the engine lacks. Disposing of the result removes the images that were built on them. */
export async function importBaseImages(shell: Shell): Promise<AsyncDisposable> {
  const debian = await installDebianRoot("debian-base", "bookworm", ["ca-certificates"]);
  const plain: StandIn = { tag: "debian:bookworm-slim", files: {}, instructions: [`ENV PATH=${SYSTEM_PATH}`], version: "" };
  const go = await goImage();
  const standIns = [plain, go, await nodeImage(), await postgresImage()];
  for (const standIn of standIns) await importImage(shell, debian, standIn);
  await shell.run(`docker tag ${plain.tag} ${STABLE_DEBIAN}`);

  const baseTags = [STABLE_DEBIAN, ...standIns.map(({ tag }) => tag)];
  const removeBuiltImages = async (): Promise<void> => {
    const tags = (await shell.run("docker images --filter dangling=false --format '{{.Repository}}:{{.Tag}}'")).split("\n");
    for (const tag of tags) if (!baseTags.includes(tag)) await shell.run(`docker rmi ${tag}`);
    // The stage that compiles MinIO stays in the build cache, because it takes minutes.
    await shell.run(`docker image prune --force --filter 'label!=${labelOf(go)}'`);
  };
  // After an interrupted run, Compose would find its image and build nothing.
  await removeBuiltImages();
  return { [Symbol.asyncDispose]: removeBuiltImages };
}

function labelOf(standIn: StandIn): string {
  return `${STAND_IN_LABEL}=${Bun.hash(JSON.stringify(standIn))}`;
}

async function nodeImage(): Promise<StandIn> {
  const bun = `.cache/bun-${BUN_VERSION}/node_modules/bun/bin/bun.exe`;
  return {
    tag: "node:22-bookworm-slim",
    files: {
      "/usr/local/bin/node": await runCommand(["node", "--print", "process.execPath"]),
      [`/src/${bun}`]: process.execPath,
      "/src/node_modules": join(ROOT, "node_modules"),
    },
    instructions: [`ENV PATH=${SYSTEM_PATH}`],
    version: readFileSync(join(ROOT, "node_modules/.installed"), "utf8"),
  };
}

async function goImage(): Promise<StandIn> {
  const variables = {
    ...GO_BUILD_ENVIRONMENT,
    PATH: `/usr/local/go/bin:${SYSTEM_PATH}`,
    GOPATH: "/go",
    GOTOOLCHAIN: "local",
    GOPROXY: "file:///modules",
    // Go verified the modules when it downloaded them.
    GOSUMDB: "off",
  };
  return {
    tag: "golang:1.26-bookworm",
    files: {
      "/usr/local/go": await runCommand(["go", "env", "GOROOT"]),
      "/modules": await downloadGoModules("minio-modules", MINIO_MODULE),
    },
    instructions: Object.entries(variables).map(([name, value]) => `ENV ${name}=${value}`),
    version: `${MINIO_MODULE} ${await runCommand(["go", "version"])}`,
  };
}

async function postgresImage(): Promise<StandIn> {
  const home = await installPostgres(17);
  const entrypoint = join(import.meta.dir, "start-postgres.sh");
  return {
    tag: "postgres:17",
    // A package of conda-forge works only at the path where it was installed.
    files: { [home]: home, "/start-postgres.sh": entrypoint },
    instructions: [`ENV PATH=${home}/bin:${SYSTEM_PATH}`, 'CMD ["sh", "/start-postgres.sh"]'],
    version: readFileSync(entrypoint, "utf8"),
  };
}

async function importImage(shell: Shell, debian: string, standIn: StandIn): Promise<void> {
  const label = labelOf(standIn);
  if ((await shell.run(`docker images --quiet --filter label=${label} ${standIn.tag}`)) !== "") return;
  const renames: string[] = [];
  const sources: string[] = [];
  for (const [target, path] of Object.entries(standIn.files)) {
    const source = realpathSync(path).slice(1);
    // The flag S leaves the targets of symbolic links unchanged.
    renames.push(`--transform 's#^${source}#.${target}#S'`);
    sources.push(`--directory / '${source}'`);
  }
  const changes = [...standIn.instructions, `LABEL ${label}`].map((instruction) => `--change '${instruction}'`);
  const archive = `tar --create ${renames.join(" ")} --directory '${debian}' . ${sources.join(" ")}`;
  await shell.run(`${archive} | docker import ${changes.join(" ")} - ${standIn.tag}`);
}
