/** One tab on the example's page, as its user sees it. */
import { expect } from "bun:test";
import type { BrowserContext, Page } from "playwright-core";

/** Generous enough for a busy machine. */
export const WAIT_MS_MAX = 90_000;
const POLL_MS = 100;

interface Shown {
  /** The text of each question and each answer. */
  readonly messages: readonly string[];
  /** Anything else that the page says: that it is answering, that an answer is incomplete, and errors. */
  readonly notices: readonly string[];
}

const READ_PAGE = `({
  messages: [...document.querySelectorAll("article")].map((article) =>
    [...article.querySelectorAll(".text")].map((part) => part.textContent).join("").trim()),
  notices: [...document.querySelectorAll(".incomplete, [role=status], [role=alert]")].map((notice) => notice.textContent.trim()),
})`;

export class ChatTab {
  constructor(readonly page: Page) {}

  static async open(context: BrowserContext, url: string): Promise<ChatTab> {
    const page = await context.newPage();
    await page.goto(url);
    return new ChatTab(page);
  }

  async ask(question: string): Promise<void> {
    await this.page.getByLabel("Question").fill(question);
    await this.press("Send");
  }

  async press(button: string): Promise<void> {
    await this.page.getByRole("button", { name: button }).click();
  }

  /** Waits until the page shows exactly this. */
  async shows(messages: readonly string[], ...notices: readonly string[]): Promise<void> {
    const expected: Shown = { messages, notices };
    const isShown = `JSON.stringify(${READ_PAGE}) === ${JSON.stringify(JSON.stringify(expected))}`;
    try {
      await this.page.waitForFunction(isShown, undefined, { polling: POLL_MS });
    } catch (error) {
      // The difference says more than the timeout.
      expect(await this.page.evaluate<Shown>(READ_PAGE)).toEqual(expected);
      throw error;
    }
  }
}
