// Shows /openapi.json with Swagger UI. All files come from this listener, and "Try it out" calls no other.

import { session } from "../app/auth/session.js";
import { wireSignIn } from "../app/auth/sign-in.js";
import { wireLogOut } from "../app/auth/signed-in.js";
// Logging out here drops what these keep for the tab too.
import "../app/pages/append-drafts.js";
import "../app/queue/panel/resent-jobs.js";
import { wireThemeToggle } from "../app/theme.js";
import { authorize, enteredToken, followPermissions, loadPermissions, withCurrentToken } from "./access.js";
import { compareOperations, compareSections, currentLinkOf, showSendingFirst } from "./reading-order.js";
import { offerTextBodies } from "./text-bodies.js";
import { tokenNotice, watchTokens } from "./token-watch.js";

const { SwaggerUIBundle } = window;
const root = document.documentElement;
/** Null while a new one is being prepared. */
let shownExplorer = null;

wireThemeToggle(document.getElementById("theme-toggle"), showTheme);
showTheme();
if (location.hash !== "") history.replaceState(null, "", currentLinkOf(location.hash));

wireSignIn();
wireLogOut(document.getElementById("log-out"));
session.addEventListener("change", () => {
  // If the session has ended while its permissions were loading, the explorer that is being prepared shows that.
  if (shownExplorer !== null) void showExplorer();
});
watchTokens(() => enteredToken(shownExplorer), showExplorer);
void showExplorer();

/** A new explorer shows none of the responses that the last token has seen. `rejection` is why the node has rejected an entered token. */
async function showExplorer(rejection = null) {
  shownExplorer = null;
  await loadPermissions();
  const domNode = document.createElement("div");
  document.getElementById("explorer").replaceChildren(tokenNotice(rejection ?? session.rejection), domNode);
  const explorer = SwaggerUIBundle({
    url: "/openapi.json",
    domNode,
    presets: [SwaggerUIBundle.presets.apis],
    deepLinking: true,
    docExpansion: "list",
    tagsSorter: compareSections,
    operationsSorter: compareOperations,
    defaultModelsExpandDepth: 0,
    tryItOutEnabled: false,
    // Otherwise the document would be sent to a validator on the internet.
    validatorUrl: null,
    // Show the request from `buildRequest`, which has no token.
    showMutatedRequest: false,
    requestInterceptor: withCurrentToken,
    plugins: [
      tryOnlyThisListener,
      followPermissions,
      adjustRequests,
      resolveInExcerpts,
      showSendingFirst,
      offerTextBodies,
      listEachSectionAlone,
    ],
    onComplete: () => authorize(explorer),
  });
  shownExplorer = explorer;
}

// Paths with their own `servers` belong to other listeners, which the Content-Security-Policy blocks.
function tryOnlyThisListener() {
  const allowTryItOutFor = () => (state, path) => state.getIn(["json", "paths", path, "servers"]) === undefined;
  return { statePlugins: { spec: { wrapSelectors: { allowTryItOutFor } } } };
}

// Of a list with 150 rows or more, Swagger UI renders only those in view, and the browser's search then misses the others.
function listEachSectionAlone({ React }) {
  const operations = (List) => (props) => {
    const sections = props.specSelectors.taggedOperations();
    const listOf = (tag) => {
      const taggedOperations = () => sections.filter((_, other) => other === tag);
      return React.createElement(List, { ...props, key: tag, specSelectors: { ...props.specSelectors, taggedOperations } });
    };
    return sections.keySeq().map(listOf).toArray();
  };
  return { wrapComponents: { operations } };
}

// `execute` sends a request, and `buildRequest` makes the curl command that the page shows.
function adjustRequests({ fn: { execute, buildRequest } }) {
  return {
    fn: {
      execute: (request) => execute(withoutLeadingSlash(request)),
      buildRequest: (request) => withoutToken(buildRequest(withoutLeadingSlash(request))),
    },
  };
}

// The path template already has a name's leading slash. A second one would select another stream.
function withoutLeadingSlash(request) {
  const name = request.parameters?.["path.name"];
  return typeof name === "string" ? { ...request, parameters: { ...request.parameters, "path.name": name.replace(/^\//, "") } } : request;
}

function withoutToken(request) {
  const headers = Object.entries(request.headers).map(([name, value]) => [name, /^authorization$/i.test(name) ? "Bearer TOKEN" : value]);
  return { ...request, headers: Object.fromEntries(headers) };
}

// To resolve the references of one operation or schema, Swagger UI first normalizes the whole document that it is given. With all of
// ours, that would freeze the page for seconds on every click.
function resolveInExcerpts({ fn: { resolveSubtree } }) {
  return { fn: { resolveSubtree: (spec, keys, options) => resolveSubtree(excerptFor(spec, keys), keys, options) } };
}

// Returns the document without the paths and schemas that the part which `keys` lead to does not need.
function excerptFor(spec, keys) {
  const [section, key, name] = keys;
  const allSchemas = spec.components.schemas;
  const isOnePath = section === "paths" && key !== undefined;
  const isOneSchema = section === "components" && key === "schemas" && name !== undefined;
  const isSecuritySchemes = section === "components" && key === "securitySchemes";
  if (!isOnePath && !isOneSchema && !isSecuritySchemes) return spec;

  const paths = isOnePath ? { [key]: spec.paths[key] } : {};
  const names = new Set(isOneSchema ? [name] : schemaNamesIn(paths));
  // The loop also visits the names that it adds.
  for (const known of names) {
    for (const referenced of schemaNamesIn(allSchemas[known])) names.add(referenced);
  }
  const schemas = Object.fromEntries([...names].map((known) => [known, allSchemas[known]]));
  return { ...spec, paths, components: { ...spec.components, schemas } };
}

function schemaNamesIn(part) {
  return [...JSON.stringify(part ?? null).matchAll(/#\/components\/schemas\/([\w.-]+)/g)].map(([, name]) => name);
}

// Swagger UI ignores the system's colour scheme and uses only this class.
function showTheme() {
  const isDark = root.dataset.theme === undefined ? matchMedia("(prefers-color-scheme: dark)").matches : root.dataset.theme === "dark";
  root.classList.toggle("dark-mode", isDark);
}
