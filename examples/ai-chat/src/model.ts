import { type LanguageModel, tool } from "ai";
import { z } from "zod";
import { mockModel } from "./mock/model";
import { pauseInTool } from "./mock/pauses";

// For a real model, replace `mockModel` with a provider's model, such as `openai("gpt-5")` from `@ai-sdk/openai`.
export const model: LanguageModel = mockModel;

/** The most calls of the model for one answer. */
export const TURNS_MAX = 10;

export const tools = {
  weather: tool({
    description: "Returns the weather in a city",
    inputSchema: z.object({ city: z.string() }),
    // Pass the signal on to whatever a tool waits for, or Stop cannot end it.
    async execute({ city }, { abortSignal }) {
      await pauseInTool(abortSignal);
      return { city, celsius: 21, sky: "clear" };
    },
  }),
};
