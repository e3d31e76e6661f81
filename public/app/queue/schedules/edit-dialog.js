/** The dialog that adds a schedule, or changes one. */
import { openDialog, showToast } from "../../dialogs.js";
import { element, field, textInput } from "../../dom.js";
import { RequestError } from "../../requests.js";
import { typedText } from "../../typed-values.js";
import { changeSchedule, hasSchedule, putSchedule } from "../api.js";
import { makeBodyEditor } from "../dialogs/body-editor.js";

/** `schedule` is null for a new one. `reload` lists the schedules again. */
export function openScheduleDialog(queue, schedule, reload) {
  const old = schedule ?? {};
  const filledInput = (value = "") => Object.assign(textInput(), { value });
  const name = Object.assign(filledInput(old.name), { readOnly: schedule !== null });
  const cron = filledInput(old.cron);
  const zone = filledInput(old.timeZone ?? Intl.DateTimeFormat().resolvedOptions().timeZone);
  const every = element("input", { type: "number", min: "0.1", step: "any", value: old.everyMs && old.everyMs / 1000 });
  const editor = makeBodyEditor(old, { rows: "3" });

  const readTiming = () => {
    const timing = {
      cron: typedText(cron) || null,
      timeZone: typedText(zone) || null,
      everyMs: every.value === "" ? null : Math.round(1000 * every.valueAsNumber),
    };
    const hasOneKind = (timing.cron === null) !== (timing.everyMs === null);
    if (!hasOneKind) throw new Error("Enter either a cron expression or an interval, and leave the other empty.");
    return timing;
  };
  /** The name under which this dialog may have stored a schedule already, if the response was lost. */
  let sentName = null;
  const add = async (isInDoubt) => {
    const newName = typedText(name);
    const isRepeat = isInDoubt && newName === sentName;
    if (!isRepeat && (await hasSchedule(queue, newName))) {
      throw new Error(`The queue already has a schedule named ${newName}. Edit that one, or choose another name.`);
    }
    sentName = newName;
    return putSchedule(queue, newName, { ...readTiming(), ...editor.read() });
  };
  const change = async (isChanged) => {
    const timing = readTiming();
    // A schedule with an interval has no zone, so its field shows the browser's.
    const needsZone = old.cron === undefined && timing.cron !== null;
    const changes = {
      ...(isChanged(cron) && { cron: timing.cron }),
      ...((isChanged(zone) || needsZone) && { timeZone: timing.timeZone }),
      ...(isChanged(every) && { everyMs: timing.everyMs }),
      ...(isChanged(editor.area) && editor.read()),
    };
    try {
      return await changeSchedule(queue, old.name, changes);
    } catch (error) {
      if (!(error instanceof RequestError) || error.status !== 404) throw error;
      throw new Error(`The schedule ${old.name} has been deleted meanwhile, so nothing was saved.`, { cause: error });
    }
  };
  openDialog({
    title: schedule === null ? "Add a schedule" : "Edit this schedule",
    content: [
      field("Name", name),
      field("Cron expression", cron, "Minute, hour, day, month and weekday, such as 0 9 * * MON-FRI."),
      field("Time zone", zone),
      field("Or an interval in seconds", every),
      ...editor.nodes,
    ],
    submitLabel: "Save",
    isReady: () => schedule !== null || typedText(name) !== "",
    submit: async ({ isChanged, isInDoubt }) => {
      const { warning } = await (schedule === null ? add(isInDoubt) : change(isChanged));
      if (warning !== undefined) showToast(warning);
      await reload();
    },
  });
}
