// Shows /openapi.json with Swagger UI. All files come from this listener, and "Try it out" calls no other.

import { wireThemeToggle } from "../app/theme.js";

const { SwaggerUIBundle } = window;
const root = document.documentElement;

wireThemeToggle(document.getElementById("theme-toggle"), showTheme);
showTheme();

SwaggerUIBundle({
  url: "/openapi.json",
  dom_id: "#explorer",
  presets: [SwaggerUIBundle.presets.apis],
  deepLinking: true,
  docExpansion: "list",
  defaultModelsExpandDepth: 0,
  tryItOutEnabled: false,
  // Otherwise the document would be sent to a validator on the internet.
  validatorUrl: null,
  plugins: [tryOnlyThisListener, acceptLeadingSlash],
});

// Paths with their own `servers` belong to other listeners, which the Content-Security-Policy blocks.
function tryOnlyThisListener() {
  const allowTryItOutFor = () => (state, path) => state.getIn(["json", "paths", path, "servers"]) === undefined;
  return { statePlugins: { spec: { wrapSelectors: { allowTryItOutFor } } } };
}

// The path template already has a name's leading slash. A second one would select another stream.
function acceptLeadingSlash({ fn }) {
  const withoutSlash = (parameters = {}) => {
    const name = parameters["path.name"];
    return typeof name === "string" ? { ...parameters, "path.name": name.replace(/^\//, "") } : parameters;
  };
  const wrap = (original) => (request) => original({ ...request, parameters: withoutSlash(request.parameters) });
  // `buildRequest` makes the curl command that the page shows.
  return { fn: { execute: wrap(fn.execute), buildRequest: wrap(fn.buildRequest) } };
}

// Swagger UI ignores the system's colour scheme and uses only this class.
function showTheme() {
  const isDark = root.dataset.theme === undefined ? matchMedia("(prefers-color-scheme: dark)").matches : root.dataset.theme === "dark";
  root.classList.toggle("dark-mode", isDark);
}
