import type { NodeCore } from "../../../src/node/core/node-core.ts";
import { groupStreamName } from "../../../src/services/groups/core/group-service.ts";
import type { GroupRecord } from "../../../src/services/groups/core/record-format.ts";
import { settled } from "../../support/manual-clock.ts";

/** The records that are in a group's stream, with their versions. */
export async function groupRecords({ streams }: NodeCore, group: string): Promise<(GroupRecord & { readonly version: number })[]> {
  const { slices } = await settled(streams.read({ name: groupStreamName(group), from: "start", recordsMax: 0, bytesMax: 2 ** 26 }));
  const records = slices.flatMap(({ batch, from, to }) => [...batch.records(from).take(to - from)]);
  return records.map(({ body }) => JSON.parse(Buffer.from(body ?? []).toString()));
}
