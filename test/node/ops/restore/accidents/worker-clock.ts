/** Preloaded into the SQLite workers of a `World`'s commands, which supply the database's time. No time passes during a command. */
Date.now = () => Number(process.env.WORLD_NOW_MS);
