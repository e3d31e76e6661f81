import { BadRequestException, Body, Controller, Post } from "@nestjs/common";
import { MailQueue } from "./mail.queue";

const DAY_MS = 86_400_000;

/** The references of a signup's jobs. */
export interface SignupJobs {
  readonly welcome: string;
  readonly reminder: string;
}

@Controller("signups")
export class SignupsController {
  constructor(private readonly mail: MailQueue) {}

  @Post()
  async signUp(@Body("email") to: unknown): Promise<SignupJobs> {
    if (typeof to !== "string") throw new BadRequestException("email must be a string");
    const welcome = await this.mail.send({ to, subject: "Welcome" });
    const reminder = await this.mail.send({ to, subject: "How was your first day?" }, { delayMs: DAY_MS });
    return { welcome, reminder };
  }
}
