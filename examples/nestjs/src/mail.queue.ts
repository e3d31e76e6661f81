import { Injectable, Logger, type OnModuleDestroy, type OnModuleInit } from "@nestjs/common";
import { defineQueue, PermanentError, PicoClient, type TypedQueue, type TypedSendOptions } from "picomq-client";
import { z } from "zod";
import { type Mail, Mailer, UnknownRecipientError } from "./mailer";

export const mailSchemas = { body: z.object({ to: z.string(), subject: z.string() }) };

/** Sends mail jobs, and works on them for as long as the application runs. */
@Injectable()
export class MailQueue implements OnModuleInit, OnModuleDestroy {
  private readonly logger = new Logger(MailQueue.name);
  private readonly stopping = new AbortController();
  private readonly queue: TypedQueue<typeof mailSchemas>;
  private working: Promise<void> | undefined;

  constructor(
    client: PicoClient,
    private readonly mailer: Mailer,
  ) {
    this.queue = defineQueue(client, "mail", mailSchemas);
  }

  async onModuleInit(): Promise<void> {
    await this.queue.ensure({ attemptsMax: 5, backoffMs: 60_000 });
    // The worker outlasts outages. It rejects only if it cannot go on, as without permission, and that ends the process.
    this.working = this.queue.work((message) => this.deliver(message.data), {
      concurrency: 8,
      signal: this.stopping.signal,
      onError: (error) => this.logger.warn(error),
    });
  }

  /** Waits for the running jobs. */
  async onModuleDestroy(): Promise<void> {
    this.stopping.abort();
    await this.working;
  }

  /** Returns the job's reference, once the job is durable. */
  send(mail: Mail, options: TypedSendOptions = {}): Promise<string> {
    return this.queue.send(mail, options);
  }

  private async deliver(mail: Mail): Promise<void> {
    try {
      await this.mailer.deliver(mail);
    } catch (error) {
      if (error instanceof UnknownRecipientError) throw new PermanentError(`unknown recipient ${mail.to}`);
      throw error;
    }
  }
}
