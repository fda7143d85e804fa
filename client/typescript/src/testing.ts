/**
 * A fake relay for tests, which returns scripted responses and records the
 * requests.
 */

import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerResponse,
} from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";

import type { Credential } from "./context.js";
import type { Outcome } from "./permit.js";
import { Relay as Client } from "./relay.js";

/** A question as it came. */
export interface Question {
  readonly id: string;
  readonly session: string;
  readonly tool: string;
  readonly arguments?: unknown;
  readonly arguments_digest?: string;
  readonly arguments_incomplete?: boolean;
  readonly agent?: string;
  readonly subject?: string;
  readonly parent_session?: string;
  readonly purpose?: string;
  readonly credential?: Credential;
  readonly prompt?: string;
  readonly server?: string;
  readonly call_id?: string;
  readonly timeout_ms: number;
}

/** An event as it came. */
export type Event = Readonly<Record<string, unknown>> & {
  readonly id: string;
  readonly session: string;
};

/**
 * Answers questions about a tool as `verdicts` says; every other tool is
 * allowed.
 *
 * `questions`, `outcomes` (by the ids of their questions) and `events` hold
 * what came.
 */
export class Relay {
  readonly questions: Question[] = [];
  readonly outcomes = new Map<string, Outcome>();
  readonly events: Event[] = [];
  readonly #server: Server;

  private constructor(readonly verdicts: Record<string, string>) {
    this.#server = createServer((request, response) => {
      this.#answer(request, response).catch((error: unknown) =>
        response.destroy(error as Error),
      );
    });
  }

  /** Starts a relay at a port of its own, on loopback. */
  static async start(verdicts: Record<string, string> = {}): Promise<Relay> {
    const relay = new Relay(verdicts);
    await new Promise<void>((resolve, reject) => {
      relay.#server.once("error", reject).listen(0, "127.0.0.1", resolve);
    });
    return relay;
  }

  get address(): string {
    return `http://127.0.0.1:${String((this.#server.address() as AddressInfo).port)}`;
  }

  /** Returns a client of this relay. */
  client(): Client {
    return new Client(this.address);
  }

  async close(): Promise<void> {
    await new Promise((resolve) => this.#server.close(resolve));
  }

  async #answer(
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const [path = ""] = (request.url ?? "").split("?");
    const [status, said] =
      request.method === "GET"
        ? this.#again(path)
        : this.#take(path, await json(request));
    response
      .writeHead(status, { "Content-Type": "application/json" })
      .end(JSON.stringify(said));
  }

  #take(path: string, body: unknown): [status: number, said: object] {
    if (path === "/v1/ask") {
      const question = body as Question;
      this.questions.push(question);
      return [200, this.#verdict(question)];
    }
    if (path === "/v1/events") {
      const { events } = body as { events: Event[] };
      this.events.push(...events);
      return [202, { ids: events.map((event) => event.id) }];
    }
    const id = path.split("/")[3] ?? "";
    this.outcomes.set(id, body as Outcome);
    return [202, { id }];
  }

  #again(path: string): [status: number, said: object] {
    const question = this.questions.find((question) =>
      path.endsWith(`/${question.id}`),
    );
    if (question) return [200, this.#verdict(question)];
    return [
      404,
      {
        go: false,
        error: "unknown_id",
        message: "nothing was asked",
        retry: false,
      },
    ];
  }

  #verdict({ id, tool }: Question): object {
    const verdict = this.verdicts[tool] ?? "allow";
    return {
      id,
      go: verdict === "allow",
      verdict,
      message: `${tool}: ${verdict}`,
    };
  }
}
