/** Assembles a node's part in erasures. */

import { mergeSettingsFor } from "../../engine/merging/settings.ts";
import { tableExportOf } from "../../metadata/apply/table-scope.ts";
import { Eraser, type EraserDeps } from "../../services/erasure/eraser.ts";
import type { StorageSetup } from "../../services/erasure/unreached.ts";
import type { FileStore } from "../../services/export/file-service.ts";
import { deleteLateTableFiles } from "../../services/export/table-erasure.ts";
import type { Queues } from "../../services/queues/service/queues.ts";
import type { NodeContext } from "./components.ts";
import type { StoreMaintenance } from "./store-maintenance.ts";

interface Services extends Pick<EraserDeps, "cluster" | "isAllowed" | "isServing" | "isPostponed"> {
  readonly queues: Queues;
  /** It refuses to change a root that belongs to another cluster. */
  readonly fileStore: FileStore;
}

export function createEraser(context: NodeContext, { merging, gc, sweeper }: StoreMaintenance, services: Services): Eraser {
  const { store, wal, metadata, mirror, budgets } = context;
  const { clusterId, merging: settings = mergeSettingsFor(budgets) } = context.settings;
  const storesOf: EraserDeps["storesOf"] = (scopeIds) => {
    // The root of the files is not opened until something is exported.
    const hasTable = scopeIds.some((scopeId) => tableExportOf(metadata.view, scopeId)?.table !== undefined);
    return [store, wal.objects, hasTable ? services.fileStore : undefined].filter((each) => each !== undefined);
  };
  return new Eraser({
    ...context,
    ...services,
    clusterId,
    settings,
    merging,
    gc,
    sweeper,
    storesOf,
    eraseRemains: (scopeId) => services.queues.eraseRemains(scopeId),
    deleteLateTableFiles: (scopeId) => deleteLateTableFiles({ metadata, mirror, store: services.fileStore }, scopeId),
  });
}

export function storageSetupOf({ sql, store, wal, fileStore, mirror }: NodeContext): StorageSetup {
  const locations = [store, wal.objects, fileStore].flatMap((each) => each?.description ?? []);
  return {
    hasBucket: locations.some((location) => !location.startsWith("file:") && !location.startsWith("memory:")),
    hasMirror: mirror !== null,
    isMetadataInPostgres: !sql.description.startsWith("sqlite:"),
    isWalInPostgres: wal.kind === "postgres",
  };
}
