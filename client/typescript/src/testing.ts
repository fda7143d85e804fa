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

/** An authorization request, as it was received. */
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

/** An event, as it was received. */
export type Event = Readonly<Record<string, unknown>> & {
  readonly id: string;
  readonly session: string;
};

/**
 * Responds with the verdict that `verdicts` has for a tool, or else allows it.
 *
 * `questions` holds the authorization requests that it received, `outcomes` the
 * outcomes by request id, and `events` the events.
 */
export class Relay {
  readonly questions: Question[] = [];
  readonly outcomes = new Map<string, Outcome>();
  readonly events: Event[] = [];
  /** The access token that an allowed call of a tool gets. */
  readonly tokens: Record<string, string> = {};
  /** While this is false, it closes each connection without a response. */
  reachable = true;
  readonly #server: Server;

  private constructor(readonly verdicts: Record<string, string>) {
    this.#server = createServer((request, response) => {
      if (!this.reachable) {
        response.destroy();
        return;
      }
      this.#respond(request, response).catch((error: unknown) =>
        response.destroy(error as Error),
      );
    });
  }

  /** Starts a relay on a free port of the loopback interface. */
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

  async #respond(
    request: IncomingMessage,
    response: ServerResponse,
  ): Promise<void> {
    const [path = ""] = (request.url ?? "").split("?");
    const [status, body] =
      request.method === "GET"
        ? this.#poll(path)
        : this.#accept(path, await json(request));
    response
      .writeHead(status, { "Content-Type": "application/json" })
      .end(JSON.stringify(body));
  }

  #accept(path: string, body: unknown): [status: number, body: object] {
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

  #poll(path: string): [status: number, body: object] {
    const question = this.questions.find((question) =>
      path.endsWith(`/${question.id}`),
    );
    if (question) return [200, this.#verdict(question)];
    return [
      404,
      {
        go: false,
        error: "unknown_id",
        message: `no authorization request matches ${path}`,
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
      token: verdict === "allow" ? this.tokens[tool] : undefined,
    };
  }
}
