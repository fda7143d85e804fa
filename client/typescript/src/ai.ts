/** Authorizes the tool calls of the Vercel AI SDK. */

import { running } from "./access.js";
import { failure, type Permit } from "./permit.js";
import { shared, type AskOptions, type Relay } from "./relay.js";
import { resolve } from "./session.js";
import {
  gapEvent,
  guardedFunctions,
  listedIn,
  onStartWith,
  Unguarded,
  watchRuns,
} from "./unguarded.js";

export { Unguarded };

/** The call options that the SDK passes to a tool. */
export interface ToolCall {
  readonly toolCallId: string;
  readonly abortSignal?: AbortSignal | undefined;
  readonly context?: unknown;
  readonly experimental_context?: unknown;
}

/**
 * As for `ask`. `session`, `subject` and `prompt` may also be functions of the
 * SDK's call options.
 */
export interface GuardToolsOptions extends Omit<
  AskOptions,
  "session" | "subject" | "prompt" | "id" | "call_id" | "signal" | "tool_alias"
> {
  readonly session?: string | ((call: ToolCall) => string) | undefined;
  readonly subject?: string | ((call: ToolCall) => string) | undefined;
  readonly prompt?:
    string | ((call: ToolCall) => string | undefined) | undefined;
  /**
   * The tools whose `execute` is a plain function that returns a stream.
   * Generator functions need not be named.
   */
  readonly streaming?: readonly string[] | undefined;
  /**
   * The tools that may run without a verdict: those without `execute`, and the
   * plain ones of sub-agents. The log records that gap.
   */
  readonly unguarded?: readonly string[] | undefined;
  readonly relay?: Relay | undefined;
}

/** The default name of a client of `@ai-sdk/mcp`. */
const UNNAMED_CLIENT = "ai-sdk-mcp-client";

const warned = new Set<string>();
/** The sessions whose gap is recorded. It is cleared when it has this many. */
const GAPS_MAX = 10_000;
const gaps = new Set<string>();

interface Executable {
  readonly execute: (input: unknown, call: ToolCall) => unknown;
  readonly metadata?:
    { readonly clientName?: unknown; readonly toolName?: unknown } | undefined;
}

/**
 * Returns copies of the tools that request authorization for each call, and
 * report its outcome. A refused call does not run: the model gets the reason as
 * the tool's error.
 *
 * Tools without `execute` run elsewhere, and cannot be guarded. Nor are those of
 * a sub-agent, until you pass them here too. Both throw `Unguarded`, unless the
 * option `unguarded` lists them.
 */
export function guardTools<Tools extends Readonly<Record<string, object>>>(
  tools: Tools,
  options: GuardToolsOptions = {},
): Tools {
  const unknown = options.streaming?.find(
    (name) => !Object.hasOwn(tools, name),
  );
  if (unknown !== undefined)
    throw new TypeError(
      `\`streaming\` names "${unknown}", which is not one of the tools: ${Object.keys(tools).join(", ")}`,
    );

  watchRuns();
  const guarded = Object.entries(tools).map(
    ([name, tool]): [string, object] => {
      if (!isExecutable(tool)) {
        if (options.unguarded?.includes(name) !== true)
          throw new Unguarded(name, "has no `execute`");
        onStartWith.set(tool, () => recordGap(options));
        return [name, tool];
      }

      const execute = guardedExecute(name, tool, options);
      guardedFunctions.add(execute);
      return [name, { ...tool, execute }];
    },
  );
  return Object.fromEntries(guarded) as Tools;
}

/** If only a tool call tells the session, the first one records its gap. */
async function recordGap(
  { unguarded = [], relay, ...options }: GuardToolsOptions,
  call?: ToolCall,
): Promise<void> {
  const { session, subject, parent_session, agent, purpose } = options;
  const needsCall = [session, subject].some((it) => typeof it === "function");
  if (unguarded.length === 0 || (needsCall && !call)) return;

  const context = {
    session: typeof session === "function" ? call && session(call) : session,
    subject: typeof subject === "function" ? call && subject(call) : subject,
    parent_session,
    agent,
    purpose,
  };
  const { id } = resolve(context.session, { parent: parent_session });
  const key = JSON.stringify([id, unguarded]);
  if (gaps.has(key)) return;

  if (gaps.size >= GAPS_MAX) gaps.clear();
  gaps.add(key);
  await (relay ?? shared()).record(gapEvent(unguarded), context);
}

function guardedExecute(
  name: string,
  tool: Executable,
  given: GuardToolsOptions,
): Executable["execute"] {
  const { session, subject, prompt, streaming, unguarded, relay, ...options } =
    given;
  const server = options.server ?? serverOf(name, tool);

  // The application chooses the key under which the model sees a server's tool.
  const ownName = tool.metadata?.toolName;
  const isRenamed = typeof ownName === "string" && ownName !== name;

  const ask = async (input: unknown, call: ToolCall): Promise<Permit> => {
    await recordGap(given, call);
    const permit = await (relay ?? shared()).ask(
      isRenamed ? ownName : name,
      input,
      {
        ...options,
        server,
        tool_alias: isRenamed ? name : undefined,
        session: typeof session === "function" ? session(call) : session,
        subject: typeof subject === "function" ? subject(call) : subject,
        prompt: typeof prompt === "function" ? prompt(call) : prompt,
        call_id: call.toolCallId,
        signal: call.abortSignal,
      },
    );
    listedIn.set(permit.answer, unguarded ?? []);
    return permit;
  };

  // The SDK checks the return value synchronously, so a promise cannot resolve
  // to a stream of results.
  if (
    streaming?.includes(name) ||
    Object.prototype.toString.call(tool.execute) ===
      "[object AsyncGeneratorFunction]"
  ) {
    return async function* (input, call) {
      yield* reported(await ask(input, call), () => tool.execute(input, call));
    };
  }
  return async (input, call) => {
    const permit = await ask(input, call);
    return permit.run(async () => last(name, await tool.execute(input, call)));
  };
}

/**
 * The SDK does not expose a tool's MCP server, only the name that the
 * application gave its client.
 */
function serverOf(name: string, { metadata }: Executable): string | undefined {
  const client = metadata?.clientName;
  if (client !== UNNAMED_CLIENT)
    return typeof client === "string" ? client : undefined;
  warnOnce(
    `the MCP server of the tool "${name}" has no name, so its rules do not apply: set the option \`server\`, or the \`clientName\` of its client`,
  );
  return undefined;
}

/** Yields each result, and reports the last one as the tool's. */
async function* reported(permit: Permit, start: () => unknown): AsyncGenerator {
  let result: unknown;
  try {
    const results = await running(permit.answer, start);
    const stream = isStream(results) ? withinCall(permit, results) : [results];
    for await (result of stream) yield result;
    await permit.report("succeeded", { result });
  } catch (error) {
    await permit.report(...failure(error));
    throw error;
  } finally {
    // This counts only if the consumer stopped early: the first report wins.
    await permit.report("cancelled");
  }
}

/** A generator runs in its consumer's context, so each step needs the call's. */
function withinCall(
  { answer }: Permit,
  stream: AsyncIterable<unknown>,
): AsyncIterable<unknown> {
  const steps = stream[Symbol.asyncIterator]();
  const ended = { done: true, value: undefined } as const;
  return {
    [Symbol.asyncIterator]: () => ({
      next: () => running(answer, () => steps.next()),
      return: async () => running(answer, () => steps.return?.() ?? ended),
    }),
  };
}

/** A plain function may return a stream, too. */
async function last(name: string, result: unknown): Promise<unknown> {
  if (!isStream(result)) return result;
  warnOnce(
    `only the last result of the tool "${name}" is passed on: name it in the option \`streaming\``,
  );
  let final: unknown;
  for await (final of result);
  return final;
}

function isStream(result: unknown): result is AsyncIterable<unknown> {
  return (
    typeof result === "object" &&
    result !== null &&
    Symbol.asyncIterator in result
  );
}

function warnOnce(message: string): void {
  if (!warned.has(message)) process.emitWarning(message, "ProoflineWarning");
  warned.add(message);
}

function isExecutable(tool: object): tool is Executable {
  return "execute" in tool && typeof tool.execute === "function";
}
