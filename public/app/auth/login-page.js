/** The form that replaces every page while the node demands a token. The URL stays, so logging in leads to the requested page. */
import { element, field, setText } from "../dom.js";
import { errorMessage } from "../requests.js";
import { checkToken } from "./api.js";
import { session } from "./session.js";

export function showLogin(root) {
  const input = element("input", { type: "password", class: "mono", required: true, autocomplete: "off", "data-autofocus": true });
  const problem = element("p", { class: "form-problem", role: "alert" }, session.rejection && `You were logged out: ${session.rejection}`);
  const button = element("button", { type: "submit", class: "primary" }, "Log in");
  const onsubmit = async (event) => {
    event.preventDefault();
    const token = input.value.trim().replace(/^bearer\s+/i, "");
    if (!/^[\w.-]+$/.test(token)) return setText(problem, "This is not a token. A token has only letters, digits, dots, - and _.");
    button.disabled = true;
    try {
      await checkToken(token);
      session.logIn(token);
    } catch (error) {
      setText(problem, errorMessage(error));
    }
    button.disabled = false;
  };
  root.append(
    element(
      "form",
      { class: "panel form-panel login", onsubmit },
      element("h1", { tabindex: "-1" }, "Log in"),
      field("Token", input, "It needs the audience admin. The browser keeps it for this tab only."),
      problem,
      button,
      element("p", { class: "hint" }, "No token yet? ", element("code", {}, "pico auth init"), " creates the first one."),
    ),
  );
  return { title: "Log in" };
}
