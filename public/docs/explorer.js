// Shows /openapi.json with Swagger UI. All files come from this listener, and "Try it out" calls no other.

import { session } from "../app/auth/session.js";
import { wireThemeToggle } from "../app/theme.js";

const { SwaggerUIBundle } = window;
const root = document.documentElement;

wireThemeToggle(document.getElementById("theme-toggle"), showTheme);
showTheme();

const explorer = SwaggerUIBundle({
  url: "/openapi.json",
  dom_id: "#explorer",
  presets: [SwaggerUIBundle.presets.apis],
  deepLinking: true,
  docExpansion: "list",
  defaultModelsExpandDepth: 0,
  tryItOutEnabled: false,
  // Otherwise the document would be sent to a validator on the internet.
  validatorUrl: null,
  // Show the request from `buildRequest`, which has no token.
  showMutatedRequest: false,
  plugins: [tryOnlyThisListener, adjustRequests],
  onComplete: () => {
    if (session.token !== null) explorer.preauthorizeApiKey("token", session.token);
  },
});

// Paths with their own `servers` belong to other listeners, which the Content-Security-Policy blocks.
function tryOnlyThisListener() {
  const allowTryItOutFor = () => (state, path) => state.getIn(["json", "paths", path, "servers"]) === undefined;
  return { statePlugins: { spec: { wrapSelectors: { allowTryItOutFor } } } };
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

// Swagger UI ignores the system's colour scheme and uses only this class.
function showTheme() {
  const isDark = root.dataset.theme === undefined ? matchMedia("(prefers-color-scheme: dark)").matches : root.dataset.theme === "dark";
  root.classList.toggle("dark-mode", isDark);
}
