/** Opens a backup in the test's process. */
import { PicoClient } from "../../../../src/client/index.ts";
import { systemClock } from "../../../../src/lib/clock.ts";
import { systemRandom } from "../../../../src/lib/random.ts";
import { type OpenedGeneration, openGeneration } from "../../../../src/node/ops/open/open-generation.ts";
import { collectedLog } from "../../../support/node-logs.ts";

export interface Opened extends OpenedGeneration {
  readonly client: PicoClient;
  /** Sends a request with the backup's token. A path goes to the Pico listener. */
  request(path: string, init?: RequestInit): Promise<Response>;
  bodies(name: string): Promise<string[]>;
}

export async function open(directory: string, atMs: number | null = null): Promise<Opened> {
  const deps = { clusterId: "picomq", clock: systemClock, random: systemRandom, log: collectedLog, onProgress: () => {} };
  const opened = await openGeneration(deps, { kind: "file", id: 0, directory }, { atMs });
  const { endpoint, token } = opened;
  const request = (path: string, init: RequestInit = {}): Promise<Response> =>
    fetch(new URL(path, endpoint), { ...init, headers: { ...init.headers, authorization: `Bearer ${token}` } });
  const bodies = async (name: string): Promise<string[]> => {
    const response = await request(`${name}?seq=0`);
    if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
    return ((await response.json()) as { body: string }[]).map(({ body }) => body);
  };
  return { ...opened, client: new PicoClient({ url: endpoint, token }), request, bodies };
}
