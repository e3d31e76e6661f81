/** Shows the reader that keeps a queue from trimming. It may be another tenant's, so only a token that covers all of it gets its name. */
import { isPicoError } from "../../../../lib/errors.ts";
import { type Grant, mayViewConsumersUnder } from "../../../../services/auth/grant.ts";
import type { GroupFilter, GroupService } from "../../../../services/groups/core/group-service.ts";
import { GroupAccess, mayViewWholeGroup } from "../../../../services/groups/group-access.ts";
import type { SlowestReader } from "../../../../services/queues/definitions/queue-service.ts";
import type { ReaderName } from "../../../../services/readers/reader.ts";
import type { Document } from "../../../../wire/schemas/parts.ts";
import type { QueueReader } from "../../../../wire/schemas/queues.ts";

export async function slowestReaderDocument(
  groups: GroupService,
  grant: Grant | null,
  reader: SlowestReader,
): Promise<Document<typeof QueueReader>> {
  const { stream, messages, bytes, idleMs, unreachable } = reader;
  const name = await readerNameDocument(groups, grant, reader);
  return { ...name, stream: new GroupAccess(grant).shown(stream), messages, bytes, idleMs, ...(unreachable && { unreachable }) };
}

export async function readerNameDocument(
  groups: GroupService,
  grant: Grant | null,
  reader: ReaderName,
): Promise<Pick<Document<typeof QueueReader>, "kind" | "name" | "root">> {
  const { kind, name } = reader;
  if (grant !== null && !(await mayName(groups, grant, reader))) return { kind, name: null };
  return kind === "group" ? { kind, name: new GroupAccess(grant).listedName(name) } : { kind, name, root: reader.root };
}

async function mayName(groups: GroupService, grant: Grant, reader: ReaderName): Promise<boolean> {
  if (reader.kind === "subscription") return mayViewConsumersUnder(grant, `${reader.root}/`);
  try {
    // The group reads the source, so that alone does not make it one of the token's groups.
    const seesAll = mayViewConsumersUnder(grant, "/");
    const accepts: GroupFilter["accepts"] = seesAll ? null : (group, streams) => mayViewWholeGroup(grant, group, streams);
    const filter: GroupFilter = { prefix: reader.name, accepts };
    const page = await groups.list(filter, null, 1);
    return page.groups[0] === reader.name;
  } catch (error) {
    // A purge asks after it has taken effect, and would be repeated if it failed now.
    if (isPicoError(error)) return false;
    throw error;
  }
}
