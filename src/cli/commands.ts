/** The commands of `pico`, other than `completion`, which is derived from them. */
import { ADMIN_GROUP } from "./admin/admin.ts";
import { APPEND_COMMAND } from "./append/append.ts";
import { AUTH_GROUP } from "./auth/auth.ts";
import { BENCH_COMMAND } from "./bench/bench.ts";
import { CONFIG_GROUP } from "./config/config.ts";
import { COPY_COMMAND } from "./copy/copy.ts";
import { EXPORT_COMMAND } from "./export/export.ts";
import type { CommandDefinition } from "./framework/command-definition.ts";
import type { CommandGroup } from "./framework/command-group.ts";
import { GROUP_COMMANDS } from "./group/group.ts";
import { IMPORT_COMMAND } from "./import/import.ts";
import { OUTBOX_GROUP } from "./outbox/outbox.ts";
import { QUEUE_COMMANDS } from "./queue/queue.ts";
import { BACKUP_COMMAND } from "./server/backup.ts";
import { DOCTOR_COMMAND } from "./server/doctor.ts";
import { OPEN_COMMAND } from "./server/open.ts";
import { RESTORE_COMMAND } from "./server/restore.ts";
import { SERVE_COMMAND } from "./server/serve-command.ts";
import { CLOSE_COMMAND } from "./streams/close.ts";
import { CREATE_COMMAND } from "./streams/create.ts";
import { DELETE_COMMAND } from "./streams/delete.ts";
import { HEAD_COMMAND } from "./streams/head.ts";
import { LS_COMMAND } from "./streams/ls.ts";
import { READ_COMMAND } from "./streams/read.ts";
import { TAIL_COMMAND } from "./streams/tail.ts";
import { TRIM_COMMAND } from "./streams/trim.ts";
import { SUBSCRIPTION_COMMANDS } from "./subscription/subscription.ts";
import { TOPIC_GROUP } from "./topic/topic.ts";

/** In help order. */
export const COMMANDS: readonly (CommandDefinition | CommandGroup)[] = [
  SERVE_COMMAND,
  CREATE_COMMAND,
  HEAD_COMMAND,
  APPEND_COMMAND,
  READ_COMMAND,
  TAIL_COMMAND,
  LS_COMMAND,
  CLOSE_COMMAND,
  DELETE_COMMAND,
  TRIM_COMMAND,
  EXPORT_COMMAND,
  IMPORT_COMMAND,
  COPY_COMMAND,
  TOPIC_GROUP,
  GROUP_COMMANDS,
  SUBSCRIPTION_COMMANDS,
  QUEUE_COMMANDS,
  OUTBOX_GROUP,
  AUTH_GROUP,
  CONFIG_GROUP,
  ADMIN_GROUP,
  BACKUP_COMMAND,
  OPEN_COMMAND,
  RESTORE_COMMAND,
  DOCTOR_COMMAND,
  BENCH_COMMAND,
];
