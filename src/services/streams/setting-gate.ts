/** The version gate that follows from the `since` of a setting. An older node would keep such a setting, but not obey it. */

import { type FeatureDefinition, requireFeature } from "../../metadata/commands/features.ts";
import { FLOOR_VERSION } from "../../metadata/commands/floor.ts";
import type { View } from "../../metadata/state/view.ts";
import type { Setting } from "../../wire/setting.ts";

/** Returns the feature that a node needs to obey all these settings, or null if every node does. */
export function featureOfSettings(settings: readonly Setting[]): FeatureDefinition | null {
  let newest: FeatureDefinition | null = null;
  for (const { name, since = 0 } of settings) {
    if (since > (newest?.since ?? FLOOR_VERSION)) newest = { since, label: `the setting ${name}` };
  }
  return newest;
}

/** Call it before storing `values`, which are given by name. It is `requireFeature` for those that are neither null nor the default. */
export function requireSettings(view: View, settings: readonly Setting[], values: object): void {
  const used = settings.filter((setting) => ![undefined, null, setting.default].includes(Reflect.get(values, setting.name)));
  const feature = featureOfSettings(used);
  if (feature !== null) requireFeature(view, feature);
}
