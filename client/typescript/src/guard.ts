/** Wraps a function, so that it runs only if the ledger allows the call. */

import { running } from "./access.js";
import { ParameterList } from "./encoding.js";
import { isGenerator, reporting } from "./generators.js";
import { failure } from "./permit.js";
import { shared, type AskOptions, type Relay } from "./relay.js";

/**
 * As for `ask`. `session` and `prompt` may also be functions, which are called
 * for each call.
 */
export interface GuardOptions extends Omit<
  AskOptions,
  "session" | "prompt" | "id" | "call_id"
> {
  readonly session?: string | (() => string) | undefined;
  readonly prompt?: string | (() => string | undefined) | undefined;
  readonly relay?: Relay | undefined;
}

/**
 * Requests authorization for each call of a function, and reports its outcome.
 * Its first parameter is usually an object with the tool's arguments. Further
 * ones are previewed as `$1`, `$2` and so on.
 *
 * Within the function, `accessToken` returns the call's access token.
 *
 * The tool's name is required, because bundlers rename functions.
 */
export function guarded<Given extends unknown[], Result>(
  tool: string,
  call: (...given: Given) => Result | PromiseLike<Result>,
  { session, prompt, relay, ...options }: GuardOptions = {},
): (...given: Given) => Promise<Result> {
  return async (...given) => {
    const run = typeof session === "function" ? session() : session;
    const promptText = typeof prompt === "function" ? prompt() : prompt;
    const permit = await (relay ?? shared()).ask(
      tool,
      new ParameterList(given),
      { ...options, session: run, prompt: promptText },
    );

    let result: Result;
    try {
      result = await running(permit.answer, () => call(...given));
    } catch (error) {
      await permit.report(...failure(error));
      throw error;
    }

    if (isGenerator(result)) return reporting(permit, result);
    await permit.report("succeeded", { result });
    return result;
  };
}
