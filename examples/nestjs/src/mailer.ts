import { Injectable, Logger } from "@nestjs/common";

export interface Mail {
  readonly to: string;
  readonly subject: string;
}

/** The recipient does not exist, so another attempt cannot succeed. */
export class UnknownRecipientError extends Error {}

/** Stands in for a mail provider. */
@Injectable()
export class Mailer {
  private readonly logger = new Logger(Mailer.name);

  async deliver({ to, subject }: Mail): Promise<void> {
    if (to.endsWith(".invalid")) throw new UnknownRecipientError(to);
    this.logger.log(`sent "${subject}" to ${to}`);
  }
}
