/**
 * An agent of the Vercel AI SDK, for the scenarios in
 * client/python/tests/frameworks. `script.py` there describes its model and its
 * tools. It takes a request as JSON, and prints the result of each run.
 */

import { appendFileSync, readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";

import {
  generateText,
  jsonSchema,
  simulateReadableStream,
  streamText,
  tool,
  type ToolSet,
} from "ai";
import { MockLanguageModelV3 } from "ai/test";

import { guardTools } from "../../src/ai.js";
import { session } from "../../src/index.js";

type Options = Parameters<MockLanguageModelV3["doGenerate"]>[0];
type Generated = Awaited<ReturnType<MockLanguageModelV3["doGenerate"]>>;
type Script = [tool: string, input: object][][];

interface Run {
  conversation: string;
  person?: string;
  script: Script;
  stream: boolean;
}

const request = JSON.parse(process.argv[2] ?? "") as {
  runs: Run[];
  /** The URL of an MCP server named `shop`, whose tools the agent gets too. */
  server?: string;
  options: { timeout_s: number; wait_s?: number; name_agents?: boolean };
};
const { name_agents, ...options } = request.options;
const record = process.env["TOOLS_RAN"] ?? "";

const usage = {
  inputTokens: { total: 1, noCache: 1, cacheRead: 0, cacheWrite: 0 },
  outputTokens: { total: 1, text: 1, reasoning: 0 },
};

function respond({ prompt }: Options): Generated {
  const [task] = prompt.flatMap((it) => (it.role === "user" ? it.content : []));
  const results = prompt
    .flatMap((message) => (message.role === "tool" ? message.content : []))
    .map((result) => JSON.stringify(result));

  let made = 0;
  for (const turn of JSON.parse(
    task?.type === "text" ? task.text : "",
  ) as Script) {
    if (made === results.length) {
      const content = turn.map(([toolName, input], at) => ({
        type: "tool-call" as const,
        toolCallId: `call-${String(made + at)}`,
        toolName,
        input: JSON.stringify(input),
      }));
      const finishReason = { unified: "tool-calls", raw: undefined } as const;
      return { content, finishReason, usage, warnings: [] };
    }
    made += turn.length;
  }

  return {
    content: [{ type: "text", text: JSON.stringify(results) }],
    finishReason: { unified: "stop", raw: undefined },
    usage,
    warnings: [],
  };
}

const model = new MockLanguageModelV3({
  doGenerate: (call) => Promise.resolve(respond(call)),
  doStream: (call) => {
    const { content, finishReason } = respond(call);
    const chunks = [
      ...content.filter((part) => part.type === "tool-call"),
      ...content
        .filter((part) => part.type === "text")
        .flatMap(({ text }) => [
          { type: "text-start" as const, id: "0" },
          { type: "text-delta" as const, id: "0", delta: text },
          { type: "text-end" as const, id: "0" },
        ]),
      { type: "finish" as const, finishReason, usage },
    ];
    return Promise.resolve({ stream: simulateReadableStream({ chunks }) });
  },
});

function noting(name: string, then?: (task: string) => Promise<unknown>) {
  return tool({
    inputSchema: jsonSchema<{ task?: string }>({ type: "object" }),
    execute: async ({ task = "" }) => {
      appendFileSync(record, `${name}\n`);
      await then?.(task);
      return `${name} ran`;
    },
  });
}

async function meet(): Promise<void> {
  const signal = AbortSignal.timeout(30_000);
  while (readFileSync(record, "utf8").split("meet").length < 3)
    await sleep(10, undefined, { signal });
}

const plain: ToolSet = {
  search: noting("search"),
  drop: noting("drop"),
  refund: noting("refund"),
  meet: noting("meet", meet),
};
const delegate = noting("delegate", (prompt) =>
  generateText({ model, prompt, tools: plain }),
);

interface McpClient {
  tools(): Promise<ToolSet>;
  close(): Promise<void>;
}

/** Only this folder's packages have the client, so the compiler must not look for it. */
async function connect(url: string): Promise<McpClient> {
  const name = "@ai-sdk/mcp";
  const { createMCPClient } = (await import(name)) as {
    createMCPClient: (config: object) => Promise<McpClient>;
  };
  const transport = { type: "http", url };
  return createMCPClient({ clientName: "shop", transport });
}

const client = request.server ? await connect(request.server) : undefined;
const served = await client?.tools();
const tools = guardTools({ ...plain, delegate, ...served }, options);

/** Starts a run, and returns the function that reads its last words. */
function start({ script, stream }: Run): () => Promise<string> {
  const settings = {
    model,
    tools,
    prompt: JSON.stringify(script),
    stopWhen: ({ steps }: { steps: unknown[] }) => steps.length > 99,
  };
  if (!stream) {
    const generating = generateText(settings);
    return async () => (await generating).text;
  }

  const { textStream } = streamText(settings);
  return async () => {
    let text = "";
    for await (const piece of textStream) text += piece;
    return text;
  };
}

const readers = request.runs.map((run) =>
  session(run.conversation, { subject: run.person }, () =>
    name_agents
      ? session(`${run.conversation}/lead`, { agent: "lead" }, () => start(run))
      : start(run),
  ),
);

// A server reads a stream after its handler has returned, even in another session.
const results = await session("other", { subject: "other" }, () =>
  Promise.all(readers.map((read) => read())),
);
console.log(JSON.stringify(results));
await client?.close();
