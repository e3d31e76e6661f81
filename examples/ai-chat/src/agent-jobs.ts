/** What the backend and the workers agree on. */
import type { UIMessageChunk } from "ai";
import { pico } from "./pico";

export interface AgentJob {
  readonly chatId: string;
  readonly answerId: string;
}

export interface AgentReport {
  /** The turn of the model, from 0. A turn that is interrupted runs again, and reports all of its chunks again. */
  readonly turn: number;
  readonly chunk: UIMessageChunk;
}

export const agentJobs = pico.queue<AgentJob>("agent-jobs");
