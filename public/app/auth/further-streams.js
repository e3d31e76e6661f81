/** The part of the form that gives some of a new token's streams operations of their own. */
import { element, field, withDraftKey } from "../dom.js";
import { checkbox, checkboxGroup, chosen } from "./checkboxes.js";
import { permissions } from "./permissions.js";
import { parseMatchers, STREAM_OPERATIONS } from "./scope.js";

/** `attributes` are those of a text field. `read` throws if an entry is incomplete. */
export function makeFurtherStreams(attributes) {
  const entries = new Set();
  // A reopened form has no entries, and gets them back in their order. So an entry's number must not count those that were removed.
  const numberEntries = () => {
    for (const [at, { names, operations }] of [...entries].entries()) {
      withDraftKey(names, `Further streams ${at + 1}`);
      for (const { input, value } of operations) withDraftKey(input, `Further streams ${at + 1}: ${value}`);
    }
  };
  const add = () => {
    const names = element("textarea", { rows: 2, placeholder: "/events/*", ...attributes });
    const operations = STREAM_OPERATIONS.map((operation) => checkbox(operation, operation, permissions.mayPassOn("ops", operation)));
    const entry = { names, operations };
    const remove = () => {
      entries.delete(entry);
      numberEntries();
      panel.remove();
      addButton.focus();
    };
    const panel = element(
      "div",
      { class: "further-streams" },
      field("Further streams", names, "They get the operations below. This can add to what another row allows on them, but not take away."),
      checkboxGroup("Operations on these streams", operations),
      element("div", {}, element("button", { type: "button", onclick: remove }, "Remove these streams")),
    );
    entries.add(entry);
    numberEntries();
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
