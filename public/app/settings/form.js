/** Builds the fields of settings from the node's table of them, so that a new setting needs no code here. */
import { element, field, textInput, withDraftKey } from "../dom.js";
import { formatBytes, formatDuration } from "../format.js";
import { sendForJson } from "../requests.js";
import { choiceText, hintOf } from "./hints.js";

/** Each is `[factor, label]`, smallest first. */
const UNITS = {
  duration: [
    [1, "ms"],
    [1000, "seconds"],
    [60_000, "minutes"],
    [3_600_000, "hours"],
    [86_400_000, "days"],
  ],
  size: ["bytes", "KiB", "MiB", "GiB", "TiB"].map((label, power) => [1024 ** power, label]),
};
/** The unit of a field that has neither a value nor a default. */
const USUAL_UNITS = { duration: 86_400_000, size: 1024 ** 3 };

/** Returns `{ name, section, type, default?, description, header }` for each setting. */
export async function readSettings() {
  return (await sendForJson("/admin/settings")).value.settings;
}

/** `splitAfterMs` is "Split after", because its field offers units. */
export function labelOf(name) {
  const words = name.replace(/Ms$/, "").replace(/PerSec$/, "PerSecond");
  return words.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`).replace(/^./, (letter) => letter.toUpperCase());
}

/**
 * Returns the `nodes`, by section, and `changes()`, which returns the values that differ from `values`. Null restores a default.
 * `refusals` says, by name, why the token may not change a setting. `hints` has nodes that replace the usual hints, also by name.
 */
export function makeSettingsForm(settings, values, refusals = {}, hints = {}) {
  const fields = settings.map((setting) => {
    const value = values[setting.name] ?? null;
    const initial = value === setting.default ? null : value;
    const hint = hints[setting.name] ?? hintOf(setting);
    return { setting, initial, ...makeField(setting, initial, hint, refusals[setting.name] ?? null) };
  });
  const nodes = Array.from(
    Map.groupBy(fields, ({ setting }) => setting.section),
    ([section, own]) =>
      element(
        "fieldset",
        { class: "settings-section" },
        element("legend", {}, labelOf(section)),
        own.map(({ node }) => node),
      ),
  );
  const changes = () =>
    Object.fromEntries(fields.flatMap(({ setting, initial, read }) => (read() === initial ? [] : [[setting.name, read()]])));
  return { nodes, changes };
}

/** Returns `{ node, read }`. `read` returns null for an empty field. */
function makeField(setting, initial, hint, refusal) {
  const { name, type } = setting;
  const labelled = (control) => {
    withDraftKey(control, `setting ${name}`);
    control.required = setting.default === undefined;
    control.disabled = refusal !== null;
    return field(labelOf(name), control, refusal === null ? hint : `Not permitted: ${refusal}.`);
  };
  if (type.kind === "choice" || type.kind === "boolean") return choiceField(setting, initial, labelled);
  if (type.kind === "number" || type.kind === "fraction" || type.kind in UNITS) return numberField(setting, initial, labelled);
  const input = textInput(String(setting.default ?? ""));
  input.value = initial ?? "";
  return { node: labelled(input), read: () => input.value.trim() || null };
}

function choiceField(setting, initial, labelled) {
  const { type, default: fallback } = setting;
  const choices = (type.kind === "boolean" ? [false, true] : type.choices).filter((choice) => choice !== fallback);
  const all = fallback === undefined ? choices : [null, ...choices];
  const select = element(
    "select",
    {},
    all.map((choice, at) => element("option", { value: at }, choiceText(setting, choice ?? fallback))),
  );
  select.selectedIndex = Math.max(0, all.indexOf(initial));
  return { node: labelled(select), read: () => all[select.selectedIndex] };
}

function numberField({ name, type, default: fallback }, initial, labelled) {
  const units = UNITS[type.kind] ?? [[1, ""]];
  const shown = initial ?? fallback;
  const [factor] = units.findLast(([each]) => (shown ? shown % each === 0 : each === USUAL_UNITS[type.kind])) ?? units[0];
  const input = element("input", { type: "number", min: "0", step: type.kind === "number" ? "1" : "any", inputmode: "decimal" });
  const unit = element(
    "select",
    { "aria-label": `Unit of ${labelOf(name).toLowerCase()}` },
    units.map(([value, label]) => element("option", { value }, label)),
  );
  withDraftKey(unit, `unit of the setting ${name}`);
  input.value = initial === null ? "" : String(initial / factor);
  unit.value = String(factor);
  const showDefault = () => {
    if (fallback !== undefined)
      input.placeholder = fallback === null ? "no limit" : String(Number((fallback / Number(unit.value)).toPrecision(6)));
  };
  unit.addEventListener("change", showDefault);
  showDefault();
  const read = () => {
    if (input.value === "") return null;
    return units.length === 1 ? input.valueAsNumber : Math.round(input.valueAsNumber * Number(unit.value));
  };
  // The node would name the limits in milliseconds or bytes.
  const checkLimits = () => input.setCustomValidity(limitProblem(type, read()));
  for (const control of [input, unit]) control.addEventListener("input", checkLimits);
  return { node: units.length === 1 ? labelled(input) : element("div", { class: "field-pair" }, labelled(input), unit), read };
}

/** Returns an empty string if the value is within the limits of its type. */
function limitProblem({ kind, min = 0, max = Number.MAX_SAFE_INTEGER }, value) {
  const format = { duration: formatDuration, size: formatBytes }[kind] ?? String;
  if (value !== null && value < min) return `Enter at least ${format(min)}.`;
  return value !== null && value > max ? `Enter at most ${format(max)}.` : "";
}
