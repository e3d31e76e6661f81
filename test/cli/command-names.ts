/** The commands that the help must list, and that the shells must complete. */

export const COMMANDS =
  "serve create head append read tail ls close delete trim erase export import copy topic group subscription queue outbox auth config admin backup open restore doctor bench completion".split(
    " ",
  );
export const TOPIC_COMMANDS = ["describe", "split", "merge", "set", "flush", "drop-table"];
export const GROUP_COMMANDS = ["ls", "describe", "reset", "delete-offsets", "delete"];
export const QUEUE_COMMANDS =
  "create set ls describe send work pause resume pause-key resume-key keys jobs job cancel retry result steps signal time-out schedule schedules run-schedule unschedule dead redrive rerun purge discard-results delete".split(
    " ",
  );
export const OUTBOX_COMMANDS = ["sql", "status"];
export const AUTH_COMMANDS = ["init", "login", "logout", "status", "generate", "sign"];
export const CONFIG_COMMANDS = ["set", "get", "ls", "use", "rm", "path"];
export const ADMIN_COMMANDS =
  "cluster nodes stream space transfer set-slots remove-node scrub gc claim-files transactions audit tokens".split(" ");
export const TOKENS_COMMANDS = ["ls", "issue", "revoke", "usage"];
