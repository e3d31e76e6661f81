/** Example commands for an empty node, with the node's own address. */
import { session } from "../auth/session.js";
import { makeCommandBox } from "../pages/command-box.js";

export function makeCurlHelp({ cluster }) {
  const url = `${cluster?.advertisedAddress ?? "http://127.0.0.1:4437"}/hello`;
  const curl = session.token === null ? "curl" : 'curl -H "$AUTH"';
  const lines = [
    ...(session.token === null ? [] : ['AUTH="Authorization: Bearer $PICO_TOKEN"']),
    `${curl} -X PUT -H 'content-type: application/json' ${url}`,
    `${curl} -X POST -H 'content-type: application/json' -d '{"hello":"world"}' ${url}`,
    `${curl} ${url}`,
  ];
  return makeCommandBox(lines.join("\n"));
}
