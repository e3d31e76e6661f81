/** A sample of the table in `damage.ts`. The long tier runs the rest. */
import { test } from "bun:test";
import { checkAccident, SAMPLE, TITLE } from "./damage.ts";

test.each(SAMPLE)(TITLE, checkAccident);
