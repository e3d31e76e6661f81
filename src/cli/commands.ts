/**
 * The commands of `pico`, other than `completion`, which is derived from them. Each is loaded on demand. Otherwise a client's command would
 * spend most of its time on loading the server, and a node would keep every command in its memory.
 */
import type { CommandDefinition } from "./framework/command-definition.ts";
import type { CommandGroup } from "./framework/command-group.ts";

type TopCommand = CommandDefinition | CommandGroup;

/** In help order. */
const LOADERS: Readonly<Record<string, () => Promise<TopCommand>>> = {
  serve: async () => (await import("./server/serve-command.ts")).SERVE_COMMAND,
  create: async () => (await import("./streams/create.ts")).CREATE_COMMAND,
  head: async () => (await import("./streams/head.ts")).HEAD_COMMAND,
  append: async () => (await import("./append/append.ts")).APPEND_COMMAND,
  read: async () => (await import("./streams/read.ts")).READ_COMMAND,
  tail: async () => (await import("./streams/tail.ts")).TAIL_COMMAND,
  ls: async () => (await import("./streams/ls.ts")).LS_COMMAND,
  close: async () => (await import("./streams/close.ts")).CLOSE_COMMAND,
  delete: async () => (await import("./streams/delete.ts")).DELETE_COMMAND,
  trim: async () => (await import("./streams/trim.ts")).TRIM_COMMAND,
  export: async () => (await import("./export/export.ts")).EXPORT_COMMAND,
  import: async () => (await import("./import/import.ts")).IMPORT_COMMAND,
  copy: async () => (await import("./copy/copy.ts")).COPY_COMMAND,
  topic: async () => (await import("./topic/topic.ts")).TOPIC_GROUP,
  group: async () => (await import("./group/group.ts")).GROUP_COMMANDS,
  subscription: async () => (await import("./subscription/subscription.ts")).SUBSCRIPTION_COMMANDS,
  queue: async () => (await import("./queue/queue.ts")).QUEUE_COMMANDS,
  outbox: async () => (await import("./outbox/outbox.ts")).OUTBOX_GROUP,
  auth: async () => (await import("./auth/auth.ts")).AUTH_GROUP,
  config: async () => (await import("./config/config.ts")).CONFIG_GROUP,
  admin: async () => (await import("./admin/admin.ts")).ADMIN_GROUP,
  backup: async () => (await import("./server/backup.ts")).BACKUP_COMMAND,
  open: async () => (await import("./server/open.ts")).OPEN_COMMAND,
  restore: async () => (await import("./server/restore.ts")).RESTORE_COMMAND,
  doctor: async () => (await import("./server/doctor.ts")).DOCTOR_COMMAND,
  bench: async () => (await import("./bench/bench.ts")).BENCH_COMMAND,
};

/** Loads the command of this name. For any other word, such as `help` or a flag, it loads them all. */
export async function loadCommands(word: string): Promise<TopCommand[]> {
  const isKnown = Object.hasOwn(LOADERS, word);
  const commands: TopCommand[] = [];
  for (const [name, load] of Object.entries(LOADERS)) {
    if (!isKnown || name === word) commands.push(await load());
  }
  return commands;
}
