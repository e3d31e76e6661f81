/** Stops processes with SIGSTOP until `work` has ended. The caller must have started them. */
export async function freezeDuring(processIds: readonly number[], work: () => Promise<unknown>): Promise<void> {
  signalAll(processIds, "SIGSTOP");
  try {
    await work();
  } finally {
    signalAll(processIds, "SIGCONT");
  }
}

function signalAll(processIds: readonly number[], signal: NodeJS.Signals): void {
  for (const pid of processIds) {
    try {
      process.kill(pid, signal);
    } catch (error) {
      // A backend of Postgres may have just ended.
      if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
    }
  }
}
