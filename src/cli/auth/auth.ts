/** `pico auth`: the tokens of the user. `pico admin tokens` manages those of the cluster. */
import type { GroupDetails } from "../framework/command-group.ts";
import { AUTH_GENERATE_COMMAND } from "./generate.ts";
import { AUTH_INIT_COMMAND } from "./init.ts";
import { AUTH_LOGIN_COMMAND, AUTH_LOGOUT_COMMAND } from "./login.ts";
import { AUTH_SIGN_COMMAND } from "./sign.ts";
import { AUTH_SQS_KEYS_COMMAND } from "./sqs-keys.ts";
import { AUTH_STATUS_COMMAND } from "./status.ts";

export const AUTH_GROUP: GroupDetails = {
  description: [
    "A server started with --auth required needs a token. Commands send that of --token or PICO_TOKEN, or else the one that " +
      "pico auth login has stored for the current profile.",
  ],
  flags: [],
  commands: [
    AUTH_INIT_COMMAND,
    AUTH_LOGIN_COMMAND,
    AUTH_LOGOUT_COMMAND,
    AUTH_STATUS_COMMAND,
    AUTH_GENERATE_COMMAND,
    AUTH_SIGN_COMMAND,
    AUTH_SQS_KEYS_COMMAND,
  ],
  misplaced: new Map([
    ["issue", "use pico admin tokens issue"],
    ["revoke", "use pico admin tokens revoke"],
    ["whoami", "use pico auth status"],
  ]),
};
