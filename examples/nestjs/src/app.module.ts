import { Module } from "@nestjs/common";
import { PicoClient } from "picomq-client";
import { MailQueue } from "./mail.queue";
import { Mailer } from "./mailer";
import { SignupsController } from "./signups.controller";

function createClient(): PicoClient {
  return new PicoClient({ url: process.env.PICO_ENDPOINT ?? "http://127.0.0.1:4437", token: process.env.PICO_TOKEN });
}

@Module({
  controllers: [SignupsController],
  providers: [{ provide: PicoClient, useFactory: createClient }, MailQueue, Mailer],
})
export class AppModule {}
