import { test } from "bun:test";
import { ACCIDENTS, checkAccident, SAMPLE, TITLE } from "./damage.ts";

test.each(ACCIDENTS.filter((accident) => !SAMPLE.includes(accident)))(TITLE, checkAccident);
