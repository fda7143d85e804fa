/** The parts of a run that the guard sees and cannot guard. */

import { currentAnswer } from "./access.js";
import type { Answer } from "./answer.js";

/** A part of an agent would run without a verdict, and is not listed. */
export class Unguarded extends Error {
  override readonly name = "Unguarded";

  constructor(tool: string, why: string) {
    super(
      `the tool "${tool}" ${why}, so it is not guarded or recorded. Guard or remove it, or accept that with \`unguarded: ["${tool}"]\``,
    );
  }
}

/** The functions that `guardTools` has returned. */
export const guardedFunctions = new WeakSet<object>();
/** The option `unguarded` of each call that is running. */
export const listedIn = new WeakMap<Answer, readonly string[]>();
/** Records the gap of a listed tool, at the start of a run that has it. */
export const onStartWith = new WeakMap<object, () => Promise<void>>();

/** The errors of the sub-agents that a call has started, by their runs. */
const refusals = new WeakMap<Answer, Map<string | undefined, Unguarded>>();

interface Run {
  readonly callId?: string;
  readonly tools?: Readonly<Record<string, { execute?: object }>>;
}

/**
 * The SDK has no hook around the tools of an agent that another tool starts. It
 * only tells its telemetry of them, and ignores an error at a run's start. So
 * such an agent fails at its first request to the model.
 */
const watch = {
  async onStart({ callId, tools = {} }: Run): Promise<void> {
    const caller = currentAnswer();
    for (const [name, tool] of Object.entries(tools)) {
      const isKnown =
        guardedFunctions.has(tool.execute ?? tool) || onStartWith.has(tool);
      if (caller && !isKnown && listedIn.get(caller)?.includes(name) !== true) {
        const why = "of a sub-agent does not come from `guardTools`";
        const refusal = new Unguarded(name, why);
        const ofCaller = refusals.get(caller) ?? new Map<string, Unguarded>();
        refusals.set(caller, ofCaller.set(callId, refusal));

        // Before version 7, the SDK names no run, and has no hook that can fail.
        if (callId === undefined) process.emitWarning(refusal);
      }
      await onStartWith.get(tool)?.();
    }
  },

  executeLanguageModelCall<Result>(
    call: Run & { execute: () => Result },
  ): Result {
    const caller = currentAnswer();
    const refusal = caller && refusals.get(caller)?.get(call.callId);
    if (refusal) throw refusal;
    return call.execute();
  },
};

/** Does what the SDK's `registerTelemetry` does, without importing the SDK. */
export function watchRuns(): void {
  const registry = globalThis as { AI_SDK_TELEMETRY_INTEGRATIONS?: object[] };
  const integrations = (registry.AI_SDK_TELEMETRY_INTEGRATIONS ??= []);
  if (!integrations.includes(watch)) integrations.push(watch);
}

/** Returns the event which says that nobody watches these parts of a session. */
export function gapEvent(names: readonly string[]): object {
  const value = JSON.stringify({
    connector: `unguarded: ${[...names].sort().join(", ")}`,
    since_unix_ns: `${String(Date.now())}000000`,
    state: "lost",
  });
  return { annotation: { key: "proofline.watch", value } };
}
