/** Consumer groups whose members are down during the outage. Afterwards each has one member, which catches up and commits. */
import { type Client, RETRY_MS } from "../client.ts";
import { type Load, range, workThrough } from "./load.ts";
import type { Streams } from "./streams.ts";

const SESSION_TIMEOUT_MS = 300_000;
/** After these, a member has to join again. */
const REJOIN_STATUSES = [404, 409];

type Offsets = Record<string, { readonly position: number }>;

export class Groups implements Load {
  readonly #committed = new Map<number, Offsets>();

  constructor(
    private readonly client: Client,
    private readonly streams: Streams,
  ) {}

  async setUp(): Promise<void> {
    const { client, streams } = this;
    await workThrough(client, range(streams.plan.groups), async (group) => {
      const partitions = streams.partitionsOf(streams.ledgerFor(group));
      const offsets = Object.fromEntries(partitions.map((partition) => [streams.pathOf(partition), { position: 0 }]));
      await client.request("PUT", `${this.#pathOf(group)}/offsets`, { body: { offsets } });
      this.#committed.set(group, offsets);
    });
  }

  async recover(): Promise<void> {
    const { groups, readers } = this.streams.plan;
    await workThrough(this.client, range(groups), (group) => this.#consume(group), readers);
  }

  async check(): Promise<void> {
    await workThrough(this.client, range(this.streams.plan.groups), (group) => this.#checkOffsets(group));
  }

  async #consume(group: number): Promise<void> {
    const { client, streams } = this;
    const ledger = streams.ledgerFor(group);
    const path = this.#pathOf(group);
    const member = { subscription: [`/${ledger.name}`], instanceId: "only", sessionTimeoutMs: SESSION_TIMEOUT_MS };
    await this.#checkOffsets(group);
    const offsets: Offsets = {};
    for (;;) {
      const { memberId, generation } = await client.json<{ memberId: string; generation: number }>("POST", `${path}/members`, member);
      for (const partition of streams.partitionsOf(ledger))
        offsets[streams.pathOf(partition)] ??= { position: await streams.read(partition) };
      const { ok } = await client.request("PUT", `${path}/offsets`, { body: { memberId, generation, offsets }, expected: REJOIN_STATUSES });
      if (ok) break;
      await Bun.sleep(RETRY_MS);
    }
    this.#committed.set(group, offsets);
  }

  async #checkOffsets(group: number): Promise<void> {
    const path = this.#pathOf(group);
    const { offsets } = await this.client.json<{ offsets: Offsets }>("GET", `${path}/offsets`);
    for (const [unit, { position }] of Object.entries(this.#committed.get(group) ?? {})) {
      const stored = offsets[unit]?.position;
      if (stored !== position) throw new Error(`${path} committed ${position} for ${unit}, but has ${stored}`);
    }
  }

  #pathOf(group: number): string {
    return `/_groups/${this.streams.prefix}-group-${group}`;
  }
}
