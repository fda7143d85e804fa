/** The prompt that an agent is working on, kept apart for each asynchronous flow. */

import { AsyncLocalStorage } from "node:async_hooks";

const current = new AsyncLocalStorage<string>();

/** Sends this prompt with every call that is asked about within `run`, and within all that it starts. Returns what `run` returns. */
export function withPrompt<Result>(prompt: string, run: () => Result): Result {
  return current.run(prompt, run);
}

/** Returns the prompt of the innermost `withPrompt`. */
export function currentPrompt(): string | undefined {
  return current.getStore();
}
