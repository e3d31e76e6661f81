/**
 * DOM helpers. Everything from the server (names, records, content types, errors) enters the page through here as text nodes and
 * attribute values, never as markup.
 */

/** Attributes that could inject script or styles. Use listener functions and classes instead. */
const FORBIDDEN_ATTRIBUTES = /^(style|srcdoc|on.*)$/i;

/**
 * Creates an element, as in `element("button", { class: "primary", onclick: run }, "Run")`. A function under `on…` becomes a
 * listener and `true` an empty attribute. Attributes and children that are `false`, `null` or `undefined` are skipped.
 */
export function element(tag, attributes = {}, ...children) {
  const node = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (typeof value === "function") node.addEventListener(name.replace(/^on/, ""), value);
    else setAttribute(node, name, value === true ? "" : String(value));
  }
  node.append(...children.flat().filter((child) => child !== null && child !== undefined && child !== false));
  return node;
}

function setAttribute(node, name, value) {
  if (FORBIDDEN_ATTRIBUTES.test(name)) throw new Error(`attribute ${name} is not allowed`);
  // Links must stay on this page or listener, which excludes `javascript:` and other hosts.
  if (name === "href" && !/^(#|\/(?![\\/])|docs$)/.test(value)) throw new Error(`link target is not allowed: ${value}`);
  node.setAttribute(name, value);
}

/** Sets the text only if it changed, so that the user's selection survives. */
export function setText(node, text) {
  if (node.textContent !== text) node.textContent = text;
}

export function setState(node, state) {
  if (node.dataset.state !== state) node.dataset.state = state;
}

/** Rebuilds the children if `value` changed since the last call. Returns true if it did. */
export function renderWhenChanged(node, value, makeChildren) {
  const key = JSON.stringify(value);
  if (node.renderedKey === key) return false;
  node.renderedKey = key;
  // Restore the focus if it was on a link that is being replaced.
  const focusedHref = node.contains(document.activeElement) ? document.activeElement.getAttribute("href") : null;
  node.replaceChildren(...makeChildren());
  if (focusedHref !== null) node.querySelector(`a[href="${CSS.escape(focusedHref)}"]`)?.focus({ preventScroll: true });
  return true;
}

/**
 * Wraps the click listener of a button that turns into its opposite, or gives its place to another. The second click of a double click
 * would otherwise undo the first. A click by the keyboard has the count 0.
 */
export function ignoringRepeats(listener) {
  return (event) => {
    if (event.detail <= 1) listener(event);
  };
}

let lastId = 0;

export function uniqueId(prefix) {
  lastId += 1;
  return `${prefix}-${lastId}`;
}

/**
 * Gives a control the key under which a draft keeps its value, and returns the control. The key must be unique in the form, and mean the
 * same each time the form is opened.
 */
export function withDraftKey(control, key) {
  control.dataset.draftKey = key;
  return control;
}

/** Creates a labelled control. Screen readers read the hint with it. The label is also its draft key, unless it has one. */
export function field(label, control, hint = null) {
  control.dataset.draftKey ??= label;
  control.id ||= uniqueId("field");
  const note = hint === null ? null : element("span", { class: "hint", id: `${control.id}-hint` }, hint);
  if (note !== null) control.setAttribute("aria-describedby", note.id);
  return element("div", { class: "field" }, element("label", { for: control.id }, label), control, note);
}

export function checkboxRow(checkbox, label) {
  checkbox.dataset.draftKey ??= label;
  return element("label", { class: "checkbox" }, checkbox, element("span", {}, label));
}

/** Creates a group of radio buttons. `onChange` receives the selected value. */
export function choiceRow(legend, choices, chosen, onChange) {
  const group = uniqueId("choice");
  const options = choices.map(([value, label]) => {
    const input = element("input", { type: "radio", name: group, value, onchange: () => onChange(value) });
    input.checked = value === chosen;
    withDraftKey(input, `${legend}: ${value}`);
    return element("label", {}, input, element("span", {}, label));
  });
  return element("fieldset", { class: "choices" }, element("legend", { class: "visually-hidden" }, legend), options);
}

/** Creates a field for a name, a path or other text that the browser should leave alone. */
export function textInput(placeholder) {
  return element("input", { type: "text", class: "mono", autocomplete: "off", autocapitalize: "off", spellcheck: "false", placeholder });
}
