/** The dialog that changes the settings of a stream or topic. It sends only those that the user has changed. */
import { openDialog, showToast } from "../dialogs.js";
import { element } from "../dom.js";
import { errorMessage } from "../requests.js";
import { changeConfig, readConfig } from "../topic/api.js";
import { makeSettingsForm, readSettings } from "./form.js";

export async function openSettingsDialog(name, stream) {
  const [result] = await Promise.allSettled([Promise.all([readSettings(), readConfig(name)])]);
  if (result.status === "rejected") return showToast(`Failed to load the settings: ${errorMessage(result.reason)}`);
  const [settings, config] = result.value;
  // An elastic topic has a scaling policy in place of a number of partitions.
  const isElastic = config.partitions === null;
  const form = makeSettingsForm(
    settings.filter((setting) => (isElastic ? setting.name !== "partitions" : setting.section !== "scaling")),
    config,
  );
  openDialog({
    title: "Change settings",
    content: [element("p", {}, "An empty field has its default. Records outside a new limit are permanently deleted."), ...form.nodes],
    submitLabel: "Save",
    isReady: () => Object.keys(form.changes()).length > 0,
    submit: async () => {
      await changeConfig(name, form.changes());
      showToast(`Changed the settings of ${name}`);
      await stream.refreshAll();
    },
  });
}
