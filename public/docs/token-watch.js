// Tells the user which token the API explorer needs, and notices when the node stops accepting the one that it has.

import { session } from "../app/auth/session.js";
import { element } from "../app/dom.js";
import { POLL_MS } from "../app/node-feed.js";
import { sendForJson } from "../app/requests.js";

/** `rejection` is why the node has rejected the last token, or null. */
export function tokenNotice(rejection) {
  return element(
    "p",
    { class: rejection === null ? "notice" : "callout", role: "status" },
    rejection === null ? null : element("strong", {}, `The node has rejected your token: ${rejection}. `),
    session.token === null ? ["If this node requires a token, ", element("a", { href: "/#/" }, "log in"), " or choose Authorize. "] : null,
    "This page sends its requests to the admin listener, so a token needs the audience ",
    element("code", {}, "admin"),
    ", also for the routes under ",
    element("code", {}, "/pico"),
    ".",
  );
}

/** Checks the session's token, and the one that `enteredToken` returns unless that is null. `onRejected` gets the node's reason. */
export function watchTokens(enteredToken, onRejected) {
  const check = async () => {
    const entered = enteredToken();
    // A 401 for the session's token ends the session, which has its own event.
    if (session.token !== null) await Promise.allSettled([sendForJson("/admin/identity")]);
    if (entered === null) return;
    const [{ reason }] = await Promise.allSettled([sendForJson("/admin/identity", { token: entered })]);
    if (reason?.status === 401 && enteredToken() === entered) onRejected(reason.message);
  };
  const poll = async () => {
    if (!document.hidden) await check();
    setTimeout(poll, POLL_MS);
  };
  setTimeout(poll, POLL_MS);
}
