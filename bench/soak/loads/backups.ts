/** Backs the cluster up into an archive that keeps two generations. The last backup also reads every copy again. */
import { PicoCommand } from "../../../test/e2e/cluster/pico-command.ts";
import { type LoadContext, MINUTE_MS, pause } from "../load.ts";
import { ARCHIVE_PREFIX } from "../site.ts";

const INTERVAL_MS = 5 * MINUTE_MS;

export async function backups({ site, ending, reportProblem }: LoadContext): Promise<string> {
  let backupCount = 0;

  async function backUp(...flags: readonly string[]): Promise<void> {
    const command = ["backup", ...site.locationFlags, "--to", site.minio.uri(`/${ARCHIVE_PREFIX}`), "--keep", "2", ...flags];
    const { exitCode, output, errors } = await PicoCommand.run(command, "", site.minio.environment);
    if (exitCode === 0) backupCount += 1;
    else reportProblem(`a backup exited with ${exitCode}: ${output}${errors}`);
  }

  while (await pause(INTERVAL_MS, ending)) await backUp();
  await backUp("--verify");
  return `${backupCount} backups`;
}
