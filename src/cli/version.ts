/** The version and commit of this program. A build defines `PICO_COMMIT`, so a run from the sources does not know its commit. */
import { version } from "../../package.json";

declare const PICO_COMMIT: string;

export const PROGRAM_VERSION: string = version;
export const PROGRAM_COMMIT: string = typeof PICO_COMMIT === "string" ? PICO_COMMIT : "not compiled";
