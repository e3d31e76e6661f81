/** The form that creates a stream or a topic. */
import { openDialog, showToast } from "./dialogs.js";
import { choiceRow, element, field, uniqueId, withDraftKey } from "./dom.js";
import { errorMessage } from "./requests.js";
import { streamHref } from "./routes.js";
import { makeSettingsForm, readSettings } from "./settings/form.js";
import { createStream, PARTITIONS_MAX, SEGMENTS_MAX } from "./streams-api.js";
import { changeConfig } from "./topic/api.js";
import { typedText } from "./typed-values.js";

const TYPES = ["application/json", "text/plain", "application/octet-stream", "application/x-ndjson"];
const UNITS = [
  ["1", "seconds"],
  ["60", "minutes"],
  ["3600", "hours"],
  ["86400", "days"],
];

const KINDS = [
  ["stream", "Stream"],
  ["partitioned", "Partitioned topic"],
  ["elastic", "Elastic topic"],
];

export function openCreateDialog(prefix, navigate) {
  const name = element("input", {
    type: "text",
    class: "mono",
    required: true,
    autocomplete: "off",
    autocapitalize: "off",
    spellcheck: "false",
    placeholder: "/orders/eu",
  });
  name.value = prefix;
  const listId = uniqueId("types");
  const type = element("input", { type: "text", class: "mono", list: listId, autocomplete: "off", spellcheck: "false" });
  type.value = TYPES[0];
  const types = element(
    "datalist",
    { id: listId },
    TYPES.map((each) => element("option", { value: each })),
  );
  const forms = { stream: streamFields(), partitioned: partitionedFields(), elastic: elasticFields() };
  let chosen = forms.stream;
  const slot = element("div", {}, chosen.node);
  const more = makeMoreSettings();
  const kinds = choiceRow("Kind", KINDS, "stream", (kind) => {
    chosen = forms[kind];
    more.showFor(kind);
    slot.replaceChildren(chosen.node);
    // The radio button's own input event came before the fields were replaced.
    slot.dispatchEvent(new Event("input", { bubbles: true }));
  });
  const fullName = () => typedText(name).replace(/^\/?/, "/");
  let createdName = null;
  openDialog({
    title: "Create a stream",
    content: [
      field("Name", name, "Starts with a slash; use more slashes to group streams"),
      field("Content type", type, "Applies to all records; JSON streams are displayed as JSON"),
      types,
      kinds,
      slot,
      more.node,
    ],
    submitLabel: "Create",
    isReady: () => fullName() !== "/" && chosen.isValid(),
    submit: async () => {
      const { settingHeaders, others } = more.read();
      const isNew = await createStream({ name: fullName(), contentType: type.value.trim(), ...chosen.settings(), settingHeaders });
      if (Object.keys(others).length > 0) {
        // A second attempt may find the stream that the first one created. Any other stream keeps its settings.
        if (isNew) createdName = fullName();
        if (createdName !== fullName()) throw new Error(`${fullName()} already exists; change its settings on its page.`);
        await changeConfig(fullName(), others).catch((error) => {
          throw new Error(`${fullName()} was created, but without some settings: ${errorMessage(error)}`, { cause: error });
        });
      }
      showToast(isNew || createdName === fullName() ? `Created ${fullName()}` : `${fullName()} already exists with these settings`);
      navigate(streamHref(fullName()));
    },
  });
  name.focus();
  name.setSelectionRange(name.value.length, name.value.length);
}

/** The settings that have a default. Those with a header are sent with the PUT, and the others after it. */
function makeMoreSettings() {
  const content = element("div", { class: "settings-form" });
  const node = element("details", { class: "more-settings" }, element("summary", {}, "More settings"), content);
  let settings = [];
  let forms = [];
  let isElastic = false;
  const shownForms = () => (isElastic ? forms : forms.slice(0, 1));
  const show = () => content.replaceChildren(...shownForms().flatMap(({ nodes }) => nodes));
  readSettings().then(
    (all) => {
      settings = all.filter((setting) => setting.default !== undefined);
      forms = [false, true].map((isScaling) =>
        makeSettingsForm(
          settings.filter(({ section }) => (section === "scaling") === isScaling),
          {},
        ),
      );
      show();
    },
    (error) => content.append(element("p", { class: "form-problem" }, errorMessage(error))),
  );
  const read = () => {
    const values = Object.assign({}, ...shownForms().map(({ changes }) => changes()));
    const given = settings.filter(({ name }) => name in values);
    return {
      settingHeaders: Object.fromEntries(given.flatMap(({ name, header }) => (header === null ? [] : [[header, String(values[name])]]))),
      others: Object.fromEntries(given.flatMap(({ name, header }) => (header === null ? [[name, values[name]]] : []))),
    };
  };
  const showFor = (kind) => {
    isElastic = kind === "elastic";
    if (forms.length > 0) show();
  };
  return { node, read, showFor };
}

/** This function and the next two return the fields of one kind as `{ node, isValid, settings }`. */
function streamFields() {
  const ttl = element("input", { type: "number", min: "1", step: "1", inputmode: "numeric", placeholder: "unlimited" });
  const unit = element(
    "select",
    { "aria-label": "TTL unit" },
    UNITS.map(([seconds, label]) => element("option", { value: seconds }, label)),
  );
  withDraftKey(unit, "TTL unit");
  return {
    node: element("div", { class: "field-pair" }, field("TTL", ttl, "The stream expires after this long without a read or write"), unit),
    isValid: () => ttl.validity.valid,
    settings: () => ({ ttlSeconds: ttl.value === "" ? "" : String(Number(ttl.value) * Number(unit.value)) }),
  };
}

function partitionedFields() {
  const count = countInput(2, PARTITIONS_MAX, 8);
  return {
    node: field("Partitions", count, `2 to ${PARTITIONS_MAX}. Each key goes to one partition; more can be added later`),
    isValid: () => count.validity.valid,
    settings: () => ({ partitions: String(count.valueAsNumber) }),
  };
}

function elasticFields() {
  const [min, max] = [countInput(1, SEGMENTS_MAX, 1), countInput(1, SEGMENTS_MAX, 64)];
  return {
    node: element(
      "div",
      { class: "field-halves" },
      field("Minimum segments", min, "Quiet segments merge down to this"),
      field("Maximum segments", max, `Busy ones split; at most ${SEGMENTS_MAX}`),
    ),
    isValid: () => min.validity.valid && max.validity.valid && min.valueAsNumber <= max.valueAsNumber,
    settings: () => ({ segments: `${min.valueAsNumber}..${max.valueAsNumber}` }),
  };
}

function countInput(min, max, value) {
  return element("input", { type: "number", min, max, value, step: "1", inputmode: "numeric", required: true });
}
