/** Without faults, the simulated backends satisfy the same contracts as the real ones. */
import { LocalDiskWal } from "../../../src/engine/wal/stores/local.ts";
import { ObjectWal } from "../../../src/engine/wal/stores/object.ts";
import { describeWalStore } from "../../engine/wal/stores/wal-store-contract.ts";
import { CONTRACT_IDENTITY, describeSqlStore } from "../../io/sql/sql-store-contract.ts";
import { describeObjectStore } from "../../io/storage/object-store-contract.ts";
import { Prng } from "../world/prng.ts";
import { SimProcess } from "../world/process.ts";
import { World } from "../world/world.ts";
import { NO_DISK_FAULTS } from "./disk-fault-profile.ts";
import { NO_FAULTS } from "./fault-profile.ts";
import { ServiceLink, SimService } from "./service-link.ts";
import { SimBucket } from "./sim-bucket.ts";
import { SimDatabase } from "./sim-database.ts";
import { SimDisk } from "./sim-disk.ts";
import { SimLocalDirectory } from "./sim-local-directory.ts";
import { SimObjectStore } from "./sim-object-store.ts";
import { SimSqlStore } from "./sim-sql-store.ts";

/** A world whose events run on each turn of the real event loop, for tests that await real promises. */
function turningWorld(): { readonly world: World; readonly end: () => void } {
  const world = new World("contract");
  let isEnded = false;
  const turn = (): void => {
    while (world.scheduler.step());
    if (!isEnded) setImmediate(turn);
  };
  setImmediate(turn);
  return {
    world,
    end: () => {
      isEnded = true;
    },
  };
}

let incarnations = 0;
function newProcess(world: World): SimProcess {
  incarnations += 1;
  return new SimProcess(`incarnation ${incarnations}`, world.scheduler);
}

describeObjectStore("simulated bucket", async () => {
  const { world, end } = turningWorld();
  const service = new SimService(world, "store", NO_FAULTS, "storage_failed");
  const bucket = new SimBucket(world);
  const open = () => new SimObjectStore(bucket, new ServiceLink(service, newProcess(world), 1));
  return { store: open(), twin: open(), dispose: async () => end() };
});

for (const kind of ["sqlite", "postgres"] as const)
  describeSqlStore(`simulated database as ${kind}`, async () => {
    const { world, end } = turningWorld();
    const service = new SimService(world, "database", NO_FAULTS, "database_failed");
    const database = new SimDatabase(world, kind);
    const open = async () => {
      const process = newProcess(world);
      const store = new SimSqlStore(database, new ServiceLink(service, process, 1), process);
      await store.open(CONTRACT_IDENTITY);
      return store;
    };
    return {
      store: await open(),
      twin: await open(),
      dispose: async () => {
        end();
        database.close();
      },
    };
  });

const FILE_BYTES = 8 * 4096;

describeWalStore(
  "local WAL over a simulated directory",
  async () => {
    const { world, end } = turningWorld();
    const disk = new SimDisk("host-1", world.prng.branch("disk"));
    const random = new Prng("local WAL");
    return {
      open: () => {
        const directory = new SimLocalDirectory(world, newProcess(world), disk, NO_DISK_FAULTS);
        return LocalDiskWal.open({ directory, random, firstFileBytes: 4 * 4096, fileBytes: FILE_BYTES });
      },
      dispose: async () => end(),
    };
  },
  FILE_BYTES,
);

describeWalStore(
  "object WAL over the simulated bucket",
  async () => {
    const { world, end } = turningWorld();
    const service = new SimService(world, "store", NO_FAULTS, "storage_failed");
    const bucket = new SimBucket(world);
    return {
      open: async () => new ObjectWal(new SimObjectStore(bucket, new ServiceLink(service, newProcess(world), 1)), "sim"),
      dispose: async () => end(),
    };
  },
  FILE_BYTES,
);
