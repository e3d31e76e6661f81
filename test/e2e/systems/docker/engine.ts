/**
 * Debian's Docker engine with Compose, in a sandbox. Its images stay in `.cache/systems`, so that MinIO is compiled only once, and
 * only one engine can run from a clone at a time.
 */
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ROOT } from "../../../../scripts/test-files.ts";
import { installCondaPackages, SYSTEMS_CACHE, unpackDebianPackages } from "../install.ts";
import { runCommand } from "../run-command.ts";
import type { Daemon, Sandbox } from "../sandbox.ts";
import type { Shell } from "../shell.ts";

const IPTABLES_PROGRAMS = ["iptables", "iptables-save", "iptables-restore", "ip6tables"];
/** The `opt` plugin would create /opt/containerd on the machine. */
const CONTAINERD_CONFIG = `version = 2\ndisabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.internal.v1.opt"]\n`;
const CONTAINERD_SOCKET = "/run/containerd/containerd.sock";

export class DockerEngine {
  #daemon: Daemon | null = null;

  private constructor(
    private readonly sandbox: Sandbox,
    /** Runs in the root of the clone, and has `docker` in its `PATH`. */
    readonly shell: Shell,
  ) {}

  static async start(sandbox: Sandbox): Promise<DockerEngine> {
    const engine = new DockerEngine(sandbox, await installPrograms(sandbox));
    const configPath = join(sandbox.directory, "containerd.toml");
    writeFileSync(configPath, CONTAINERD_CONFIG);
    await sandbox.start("containerd", `containerd --config ${configPath} --root ${sandbox.directory}/containerd`, engine.shell);
    await engine.shell.waitUntil(`test -S ${CONTAINERD_SOCKET}`);
    await engine.#startDaemon();
    // An interrupted run may have left something.
    await engine.removeContainers();
    return engine;
  }

  /** Stops the engine and its containers, and starts the engine again, as a reboot does. */
  async restart(): Promise<void> {
    await this.#daemon?.stop("TERM");
    await this.#startDaemon();
  }

  /** Also removes their volumes and networks. */
  async removeContainers(): Promise<void> {
    await this.shell.run(`
      docker ps --all --quiet | xargs --no-run-if-empty docker rm --force --volumes
      docker volume ls --quiet | xargs --no-run-if-empty docker volume rm
      docker network prune --force`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.removeContainers();
    await this.#daemon?.stop("TERM");
  }

  async #startDaemon(): Promise<void> {
    const { directory, controlGroup } = this.sandbox;
    const configPath = join(directory, "daemon.json");
    const config = {
      "data-root": join(SYSTEMS_CACHE, "docker-data"),
      containerd: CONTAINERD_SOCKET,
      "cgroup-parent": `/${controlGroup}`,
      "exec-opts": ["native.cgroupdriver=cgroupfs"],
      // Docker 20 would otherwise write a key to /etc/docker. Later versions ignore this.
      "deprecated-key-path": join(directory, "key.json"),
    };
    writeFileSync(configPath, JSON.stringify(config));
    this.#daemon = await this.sandbox.start("dockerd", `dockerd --config-file ${configPath}`, this.shell);
    await this.shell.waitUntil("docker info");
  }
}

/** Returns a shell that finds the programs and their libraries. */
async function installPrograms(sandbox: Sandbox): Promise<Shell> {
  const engine = await unpackDebianPackages("docker-engine", ["docker.io", "containerd", "runc", "iptables"]);
  const compose = await installCondaPackages("docker-compose", ["docker-compose"]);
  const configDirectory = join(sandbox.directory, "docker-config");
  mkdirSync(join(configDirectory, "cli-plugins"), { recursive: true });
  symlinkSync(join(compose, "bin/docker-compose"), join(configDirectory, "cli-plugins/docker-compose"));
  // The package's install script would create these links.
  const links = join(sandbox.directory, "bin");
  mkdirSync(links);
  for (const name of IPTABLES_PROGRAMS) symlinkSync(join(engine, "usr/sbin/xtables-nft-multi"), join(links, name));
  const libraries = join(engine, "usr/lib", `${await runCommand(["uname", "--machine"])}-linux-gnu`);
  const variables = {
    LD_LIBRARY_PATH: libraries,
    XTABLES_LIBDIR: join(libraries, "xtables"),
    DOCKER_CONFIG: configDirectory,
    // BuildKit is a separate plugin, and may ask a registry about an image that the engine already has.
    DOCKER_BUILDKIT: "0",
  };
  return sandbox.shell.withPrograms(links, join(engine, "usr/sbin"), join(engine, "usr/bin")).with({ directory: ROOT, variables });
}
