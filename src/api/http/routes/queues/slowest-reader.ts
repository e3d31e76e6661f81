/** Shows the reader that keeps a queue from trimming. It may be another tenant's, so a token learns its name only if it could list it. */
import { type Grant, mayViewConsumers } from "../../../../services/auth/grant.ts";
import { GroupAccess } from "../../../../services/groups/group-access.ts";
import type { GroupService } from "../../../../services/groups/group-service.ts";
import type { SlowestReader } from "../../../../services/queues/queue-service.ts";
import type { Document } from "../../../../wire/schemas/parts.ts";
import type { QueueReader } from "../../../../wire/schemas/queues.ts";

export async function slowestReaderDocument(
  groups: GroupService,
  grant: Grant | null,
  reader: SlowestReader,
): Promise<Document<typeof QueueReader>> {
  const access = new GroupAccess(grant);
  const { kind, stream, messages, bytes, idleMs, unreachable } = reader;
  const unnamed = { kind, name: null, stream: access.shown(stream), messages, bytes, idleMs, ...(unreachable && { unreachable }) };
  if (grant !== null && !(await mayList(groups, grant, reader))) return unnamed;
  if (reader.kind === "group") return { ...unnamed, name: access.listedName(reader.name) };
  return { ...unnamed, name: reader.name, root: reader.root };
}

async function mayList(groups: GroupService, grant: Grant, reader: SlowestReader): Promise<boolean> {
  if (!mayViewConsumers(grant)) return false;
  if (reader.kind === "subscription") return grant.coversPrefix(`${reader.root}/`);
  const page = await groups.list(new GroupAccess(grant).listFilter(reader.name), null, 1);
  return page.groups[0] === reader.name;
}
