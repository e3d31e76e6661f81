/** A Debian that boots with systemd in a container. It shares the sandbox's network, and its changes last until the sandbox ends. */
import { join } from "node:path";
import { ROOT } from "../../../../scripts/test-files.ts";
import { installDebianRoot, unpackDebianPackages } from "../install.ts";
import { tryCommand } from "../run-command.ts";
import type { Daemon, Sandbox } from "../sandbox.ts";
import { Shell } from "../shell.ts";

const PACKAGES = ["systemd", "systemd-sysv", "dbus", "curl", "ca-certificates"];
const VARIABLES = { PATH: "/usr/local/bin:/usr/sbin:/usr/bin", HOME: "/root", LANG: "C.UTF-8" };
const NSPAWN_FLAGS = "--boot --directory root --machine guest --register=no --keep-unit --link-journal=no --console=passive";

export class Guest {
  private constructor(
    private readonly daemon: Daemon,
    /** Runs as root in a directory that has the clone's `dist/pico` and `deploy`. */
    readonly shell: Shell,
  ) {}

  /** Creates the guest's file system. */
  static async install(sandbox: Sandbox): Promise<void> {
    const debian = await installDebianRoot("debian-systemd", "trixie", PACKAGES);
    await sandbox.shell.run(`
      mkdir root changes work
      mount -t overlay -o 'lowerdir=${debian},upperdir=changes,workdir=work' overlay root
      install -D '${ROOT}/dist/pico' root/src/dist/pico
      cp --recursive '${ROOT}/deploy' root/src`);
  }

  static async boot(sandbox: Sandbox): Promise<Guest> {
    const tools = await unpackDebianPackages("nspawn", ["systemd-container"]);
    const launcher = `bash '${join(import.meta.dir, "enter-control-group.sh")}' ${sandbox.controlGroup}`;
    const daemon = await sandbox.start("guest", `${launcher} '${tools}/usr/bin/systemd-nspawn' ${NSPAWN_FLAGS}`);
    const init = await sandbox.shell.waitUntil(`pgrep --parent ${daemon.processId} --exact systemd`);
    const enter = [...sandbox.shell.options.enter, "nsenter", `--target=${init}`, "--mount", "--uts", "--ipc", "--pid", "--root"];
    const describeState = async (): Promise<string> => (await tryCommand(shell.wordsOf("journalctl --no-pager --lines 60"))).stdout;
    const shell: Shell = new Shell({ enter, directory: "/src", variables: VARIABLES, describeState });
    // A unit that needs real hardware may fail in a container, which leaves the system "degraded".
    await shell.waitUntil('[[ "$(systemctl is-system-running)" =~ ^(running|degraded)$ ]]');
    return new Guest(daemon, shell);
  }

  /** Returns a property of a unit, such as `ActiveState`. */
  show(unit: string, property: string): Promise<string> {
    return this.shell.run(`systemctl show --value --property ${property} ${unit}`);
  }

  async waitFor(unit: string, property: string, value: string): Promise<void> {
    await this.shell.waitUntil(`systemctl show --value --property ${property} ${unit} | grep --line-regexp '${value}'`);
  }

  /** Stops all services in order. */
  async powerOff(): Promise<void> {
    await this.daemon.stop("TERM");
  }
}
