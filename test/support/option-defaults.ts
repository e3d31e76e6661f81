import { byName } from "../../src/wire/setting.ts";
import { OPTION_SETTINGS } from "../../src/wire/stream-settings.ts";

/** What the configuration of a stream without options reports for them. */
export const OPTION_DEFAULTS = byName(OPTION_SETTINGS, (setting) => setting.default);
