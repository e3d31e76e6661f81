/** The dialog that changes the settings of a stream or topic. It sends only those that the user has changed. */
import { permissions, REQUESTS } from "../auth/permissions.js";
import { confirmByName, openDialog, STAY_OPEN, showToast } from "../dialogs.js";
import { element, setText } from "../dom.js";
import { rememberPage } from "../pages/page-parts.js";
import { trimWarnings } from "../pages/removal-warnings.js";
import { errorMessage } from "../requests.js";
import { changeConfig, readConfig } from "../topic/api.js";
import { consequencesOf } from "./consequences.js";
import { makeSettingsForm, readSettings } from "./form.js";
import { describeSizeLimit, readLimitedSize } from "./limited-size.js";
import { removesRecords, SIZE_LIMIT_SETTING, shortensTableRetention } from "./retention.js";

/** `files` is the page's summary of files, which does not poll. */
export async function openSettingsDialog(name, stream, files) {
  const isStillOnPage = rememberPage();
  const [result] = await Promise.allSettled([Promise.all([readSettings(), readConfig(name)])]);
  if (!isStillOnPage()) return;
  if (result.status === "rejected") return showToast(`Failed to load the settings: ${errorMessage(result.reason)}`);
  const [settings, config] = result.value;
  // An elastic topic has a scaling policy in place of a number of partitions.
  const isElastic = config.partitions === null;
  const describeLimit = (size) => `Trims all but the newest records that hold this much. ${describeSizeLimit(config, size)}`;
  const sizeHint = element("span", {}, describeLimit(null));
  const form = makeSettingsForm(
    settings.filter((setting) => (isElastic ? setting.name !== "partitions" : setting.section !== "scaling")),
    config,
    { protected: config.protected ? permissions.refusalOf(REQUESTS.unprotectStream) : null },
    { [SIZE_LIMIT_SETTING]: sizeHint },
  );
  const withDefaults = (values) => Object.fromEntries(settings.map((setting) => [setting.name, values[setting.name] ?? setting.default]));
  const save = async (changes) => {
    await changeConfig(name, changes);
    showToast(`Changed the settings of ${name}`);
    await Promise.all([stream.refreshAll(), files.refresh()]);
    dialog.close();
  };
  const submit = async () => {
    const changes = form.changes();
    // A colleague may have changed the settings since the dialog was opened.
    const current = await readConfig(name);
    const before = withDefaults(current);
    const after = withDefaults({ ...current, ...changes });
    if (before.protected && after.protected && (removesRecords(before, after) || shortensTableRetention(before, after))) {
      throw new Error(`${name} is protected, and this change would remove records. To make it, also turn off Protected.`);
    }
    const consequences = await consequencesOf(name, before, after);
    if (consequences.length === 0) return save(changes);
    if (!dialog.open) throw new Error(`The settings of ${name} were not changed, because that needs a confirmation.`);
    const isTopic = current.partitions !== 1;
    confirmByName({
      title: "Confirm the change",
      name,
      noun: isTopic ? "topic" : "stream",
      consequence: consequences.join(" "),
      fields: removesRecords(before, after) ? trimWarnings(name, { isTopic }) : [],
      submitLabel: "Change the settings",
      submit: () => save(changes),
    });
    return STAY_OPEN;
  };
  const dialog = openDialog({
    title: "Change settings",
    subject: name,
    content: [element("p", {}, "An empty field has its default."), ...form.nodes],
    submitLabel: "Save",
    isReady: () => Object.keys(form.changes()).length > 0,
    submit,
  });
  const measuring = new AbortController();
  dialog.addEventListener("close", () => measuring.abort());
  setText(sizeHint, describeLimit(await readLimitedSize(name, measuring.signal)));
}
