/** An elastic topic, with the TypeScript client. */
import { PicoClient } from "../../../src/client/index.ts";
import { GROUP, type Protocol, TOPIC } from "./protocol.ts";

const NAME = `/${TOPIC}`;
const decoder = new TextDecoder();

export const HTTP: Protocol = {
  title: "An elastic topic over HTTP",
  async open({ pico: url }, { batchRecordsMax, queueRecordsMax, onError }) {
    await new PicoClient({ url }).topic(NAME).create({ segments: { min: 1, max: 64 } });
    return {
      startProducer(id) {
        const producer = new PicoClient({ url }).topic(NAME).producer({ id, batchRecordsMax, queueRecordsMax });
        return {
          async write(readings) {
            await Promise.all(readings.map((reading) => producer.write(reading)));
          },
          close: () => producer.close(),
        };
      },
      async consume(onReading, signal) {
        try {
          for await (const { records } of new PicoClient({ url }).group(GROUP).consume(NAME, { signal, onError })) {
            for (const record of records) onReading({ key: decoder.decode(record.key ?? undefined), body: record.text() });
          }
        } catch (error) {
          if (error !== signal.reason) throw error;
        }
      },
    };
  },
};
