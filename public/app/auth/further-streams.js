/** The part of the form that gives some of a new token's streams operations of their own. */
import { element, field } from "../dom.js";
import { checkbox, checkboxGroup, chosen } from "./checkboxes.js";
import { allows, parseMatchers, STREAM_OPERATIONS } from "./scope.js";

/** `own` is the scope of the user's token, and `attributes` are those of a text field. `read` throws if an entry is incomplete. */
export function makeFurtherStreams(own, attributes) {
  const entries = new Set();
  const add = () => {
    const names = element("textarea", { rows: 2, placeholder: "/events/*", ...attributes });
    const operations = STREAM_OPERATIONS.map((operation) => checkbox(operation, operation, allows(own, operation)));
    const entry = { names, operations };
    const remove = () => {
      entries.delete(entry);
      panel.remove();
      addButton.focus();
    };
    const panel = element(
      "div",
      { class: "further-streams" },
      field("Further streams", names, "They get the operations below, instead of the permissions above."),
      checkboxGroup("Operations on these streams", operations),
      element("div", {}, element("button", { type: "button", onclick: remove }, "Remove these streams")),
    );
    entries.add(entry);
    addButton.before(panel);
    names.focus();
  };
  const addButton = element("button", { type: "button", onclick: add }, "Add streams with other permissions");
  const read = () =>
    [...entries].flatMap(({ names, operations }) => {
      const matchers = parseMatchers(names.value, "/");
      const ops = chosen(operations);
      if (matchers.length === 0 || ops.length === 0) throw new Error("Enter the further streams and their operations, or remove them.");
      return matchers.map((matcher) => ({ ...matcher, ops }));
    });
  return { node: element("div", {}, addButton), read };
}
