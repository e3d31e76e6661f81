/** The form that creates a subscription. */
import { openDialog, showToast } from "../dialogs.js";
import { choiceRow, element, field, textInput } from "../dom.js";
import { subscriptionHref } from "../routes.js";
import { typedList, typedText } from "../typed-values.js";
import { createSubscription } from "./api.js";

const TYPES = [
  ["webhook", "Webhook"],
  ["pull-wake", "Wake stream"],
];

/** The protocol's paths are percent-encoded, and the names that users type are not. */
const toPath = (name) => name.replace(/[%?#]/g, encodeURIComponent);

/** `covered` are the token's streams. It must cover all streams under the root, so a narrow one starts with its first folder. */
export function openCreateSubscriptionDialog(navigate, covered) {
  const [id, pattern, url, wakeStream, root] = ["indexer", "/events/*", "", "/wakes", "/"].map(textInput);
  const folder = covered.find(({ prefix }) => prefix === "" || prefix?.endsWith("/"))?.prefix ?? "";
  root.value = folder.replace(/\/$/, "");
  const streams = element("textarea", { class: "mono short", rows: "2", spellcheck: "false" });
  const lease = element("input", { type: "number", min: "1", max: "600", step: "1", value: "30", required: true });
  const description = element("input", { type: "text", autocomplete: "off" });
  const fields = {
    webhook: field("Webhook URL", url, "Gets a POST when there are new records"),
    "pull-wake": field("Stream for wakes", wakeStream, "A JSON stream that you create, and that the workers follow"),
  };
  let type = "webhook";
  const slot = element("div", {}, fields[type]);
  const types = choiceRow("How to wake a worker", TYPES, type, (chosen) => {
    type = chosen;
    slot.replaceChildren(fields[type]);
    // The radio button's own input event came before the type changed.
    slot.dispatchEvent(new Event("input", { bubbles: true }));
  });
  const names = () => typedList(streams);
  openDialog({
    title: "Create a subscription",
    content: [
      field("Id", id),
      field(
        "Pattern",
        pattern,
        "* stands for one part of a name between slashes, and ** for any number. Existing streams start at their ends",
      ),
      field("Streams", streams, "Names, separated by commas or line breaks, in addition to the pattern or instead of it"),
      types,
      slot,
      element(
        "details",
        { class: "more-settings", open: root.value !== "" },
        element("summary", {}, "More settings"),
        field("Root", root, "A folder, such as /shop. The names above are inside it"),
        field("Lease in seconds", lease, "If a woken worker is silent for this long, another is woken"),
        field("Description", description),
      ),
    ],
    submitLabel: "Create",
    isReady: () =>
      typedText(id) !== "" && (typedText(pattern) !== "" || names().length > 0) && typedText(type === "webhook" ? url : wakeStream) !== "",
    submit: async () => {
      if (typedList(pattern).length > 1)
        throw new Error("A subscription has one pattern. If the comma is part of it, put it in double quotes.");
      const name = { id: typedText(id), root: typedText(root).replace(/^\/?/, "/").replace(/\/$/, "") };
      const isNew = await createSubscription(name, {
        type,
        ...(type === "webhook" ? { webhook: { url: url.value.trim() } } : { wake_stream: toPath(typedText(wakeStream)) }),
        pattern: typedText(pattern),
        streams: names().map(toPath),
        lease_ttl_ms: lease.valueAsNumber * 1000,
        description: description.value.trim() || null,
      });
      showToast(isNew ? `Created ${name.id}` : `${name.id} exists already, with these settings`);
      navigate(subscriptionHref(name));
    },
  });
}
