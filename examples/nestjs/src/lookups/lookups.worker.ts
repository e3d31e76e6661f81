import { Inject, Injectable } from "@nestjs/common";
import { type MessageOf, PermanentError, SnoozeError, type WorkOptions } from "picomq-client";
import { WorkerHost } from "../pico/worker-host";
import { SEARCH_QUEUE, type SearchQueue } from "../search/search.queue";
import { VendorError, VendorsService } from "../vendors/vendors.service";
import { LOOKUPS_QUEUE, type LookupsQueue } from "./lookups.queue";

@Injectable()
export class LookupsWorker extends WorkerHost {
  constructor(
    @Inject(LOOKUPS_QUEUE) private readonly queue: LookupsQueue,
    @Inject(SEARCH_QUEUE) private readonly search: SearchQueue,
    private readonly vendors: VendorsService,
  ) {
    super();
  }

  protected work(options: WorkOptions): Promise<void> {
    return this.queue.work((job) => this.lookUp(job), { ...options, concurrency: 20 });
  }

  private async lookUp(job: MessageOf<LookupsQueue>): Promise<void> {
    const { tenantId, email } = job.data;
    // A lookup costs a credit. As a step, it is not repeated if the send fails.
    const company = await job.step("company", () => this.lookUpCompany(tenantId, email));
    await this.search.send({ ...job.data, company });
  }

  private async lookUpCompany(tenantId: string, email: string) {
    try {
      return await this.vendors.lookUpCompany(tenantId, email);
    } catch (error) {
      if (!(error instanceof VendorError)) throw error;
      if (error.status === 402) throw new PermanentError(error.message);
      if (error.status !== 429) throw error;
      await this.queue.pauseKey(tenantId, error.retryAfterMs);
      throw new SnoozeError(0);
    }
  }
}
