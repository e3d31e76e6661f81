/** What the backend and the workers agree on. */
import type { UIMessageChunk } from "ai";
import { defineQueue, type JobOf, type MessageOf, unchecked } from "picomq-client";
import { z } from "zod";
import { pico } from "./pico";

export interface AgentReport {
  /** The turn of the model, from 0. A turn that is interrupted runs again, and reports all of its chunks again. */
  readonly turn: number;
  readonly chunk: UIMessageChunk;
}

export const agentJobs = defineQueue(pico, "agent-jobs", {
  body: z.object({ chatId: z.string(), answerId: z.string() }),
  progress: unchecked<AgentReport>(),
});

export type AgentMessage = MessageOf<typeof agentJobs>;
export type AgentJob = JobOf<typeof agentJobs>;
