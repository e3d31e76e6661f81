// Gives the API explorer the dashboard's session: its token, that token's renewal and permissions, and logging out.

import { maySee } from "../app/auth/navigation.js";
import { permissions, REQUESTS } from "../app/auth/permissions.js";
import { withFullScope } from "../app/auth/scope.js";
import { session } from "../app/auth/session.js";
import { sendForJson } from "../app/requests.js";

/** The token of the session that the explorer was given. A user may authorize with another instead, which is then sent as it is. */
let givenToken = null;

/** Loads what the session's token may do. If that fails, everything is offered, and the node decides. */
export async function loadPermissions() {
  permissions.forget();
  if (session.token !== null) {
    const [{ value: response }] = await Promise.allSettled([sendForJson("/admin/identity?refusals=true")]);
    if (response !== undefined) permissions.learn(withFullScope(response.value));
  }
  document.getElementById("log-out").hidden = session.token === null;
  for (const link of document.querySelectorAll(".main-nav a")) link.hidden = !maySee(link.dataset.page);
}

export function authorize(explorer) {
  givenToken = session.token;
  if (givenToken !== null) explorer.preauthorizeApiKey("token", givenToken);
}

/** Returns the token that the user has entered in the explorer in place of the session's, or null. */
export function enteredToken(explorer) {
  const token = explorer?.authSelectors.authorized()?.getIn(["token", "value"]) ?? null;
  return token === givenToken ? null : token;
}

/** Replaces the token that the explorer was given by the session's current one. */
export async function withCurrentToken(request) {
  if (givenToken === null || request.headers.Authorization !== `Bearer ${givenToken}`) return request;
  // This renews a token that has expired, and ends the session if it cannot.
  if (session.token !== null) await Promise.allSettled([sendForJson("/admin/identity")]);
  if (session.token !== null) request.headers.Authorization = `Bearer ${session.token}`;
  return request;
}

/** A plugin of Swagger UI. An operation that the session's token may not call says why, and cannot be tried. */
export function followPermissions({ React, getSystem }) {
  const usesSession = () => getSystem().authSelectors.authorized()?.getIn(["token", "value"]) === givenToken;
  const refusalOf = (path, method) => (usesSession() ? refusalOfOperation(`${method.toUpperCase()} ${path}`) : null);
  const parameters = (Parameters) => (props) => {
    const refusal = refusalOf(...props.pathMethod);
    const notice = refusal && React.createElement("p", { className: "callout" }, `Not permitted: ${refusal}.`);
    const allowTryItOut = props.allowTryItOut && refusal === null;
    return React.createElement(React.Fragment, null, notice, React.createElement(Parameters, { ...props, allowTryItOut }));
  };
  return { wrapComponents: { parameters } };
}

/** One operation may stand for several requests, such as an append and a trim. It is refused only if all of them are. */
function refusalOfOperation(operation) {
  const variants = Object.values(REQUESTS).filter((request) => request.startsWith(`${operation} `));
  return variants.every((request) => permissions.refusalOf(request) !== null) ? permissions.refusalOf(operation) : null;
}
