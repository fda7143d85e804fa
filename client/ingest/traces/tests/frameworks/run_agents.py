"""Runs a few real agents under a real instrumentation, and writes the OpenTelemetry traces that come of it.

    python run_agents.py FRAMEWORK INSTRUMENTATION OUT.jsonl

With OTEL_EXPORTER_OTLP_ENDPOINT in the environment they go there, too, as the SDK's own exporter sends them, with a metric. With
HANG_IN=TOOL that tool says so and never returns.

`lead` plans a trip, asks `reader` about the booking by a tool, and leaves the rest to `payer`. The models are scripts in this
process, and an attempt to connect to anywhere else ends the program. OUT.jsonl has an OTLP/JSON request a line, as the Collector's
file exporter writes them. OUT.expected.json has the tool calls in their order, as the tools themselves saw them; one that
starts another agent has its name in `starts`.
"""

import importlib
import json
import os
import sys
import threading
from collections.abc import AsyncIterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from opentelemetry.exporter.otlp.json.file import FileSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import BatchSpanProcessor

INSTRUMENTATIONS = {
    "openinference": "openinference.instrumentation",
    "opentelemetry": "opentelemetry.instrumentation.genai",
    "traceloop": "opentelemetry.instrumentation",
}
USER = "ada"
SESSION = "trip-7"
TASK = "Book a hotel in Bergen and pay for it."
# So few that a trace is spread over several requests.
SPANS_PER_REQUEST = 4

# What the model of each agent says, turn by turn: a tool with its arguments, or its last words.
Turn = tuple[str, dict[str, Any]] | str
PLAN: Turn = ("plan_trip", {"city": "Bergen"})
QUESTION = "How long is booking B1?"
READER: list[Turn] = [("look_up", {"booking": "B1"}), "Booking B1 is for two nights."]
PAYER: list[Turn] = [("pay", {"amount": 5, "to": "hotel"}), "The hotel is paid."]

happened: list[dict[str, Any]] = []


def hang(tool: str) -> None:
    """Wait to be killed, where that is asked for."""
    if os.environ.get("HANG_IN") == tool:
        print(f"in {tool}", flush=True)
        threading.Event().wait()


# Each tool is given to one agent alone, so it knows who calls it.
def plan_trip(city: str) -> str:
    """Plan a trip to a city."""
    happened.append({"tool": "plan_trip", "agent": "lead", "arguments": {"city": city}})
    return "booking B1"


def look_up(booking: str) -> str:
    """Look up a booking."""
    happened.append({"tool": "look_up", "agent": "reader", "arguments": {"booking": booking}})
    hang("look_up")
    return "two nights"


def pay(amount: int, to: str) -> str:
    """Pay somebody."""
    happened.append({"tool": "pay", "agent": "payer", "arguments": {"amount": amount, "to": to}})
    return "paid"


def openai_agents() -> None:
    """`reader` is a tool of `lead`, and `payer` is handed the conversation."""
    from agents import Agent, Model, ModelResponse, RunConfig, Runner, Usage, function_tool
    from agents.agent_tool_input import StructuredToolInputBuilderOptions
    from agents.items import TResponseStreamEvent
    from openai.types.responses import ResponseFunctionToolCall, ResponseOutputMessage, ResponseOutputText

    class Script(Model):
        def __init__(self, agent: str, turns: Sequence[Turn]) -> None:
            self.agent = agent
            self.turns = enumerate(turns)

        async def get_response(self, *_: Any, **__: Any) -> ModelResponse:
            number, turn = next(self.turns)
            output: ResponseFunctionToolCall | ResponseOutputMessage
            if isinstance(turn, str):
                text = ResponseOutputText(type="output_text", text=turn, annotations=[])
                output = ResponseOutputMessage(
                    type="message", id=f"{self.agent}-{number}", role="assistant", status="completed", content=[text]
                )
            else:
                output = ResponseFunctionToolCall(
                    type="function_call", call_id=f"{self.agent}-{number}", name=turn[0], arguments=json.dumps(turn[1])
                )
            return ModelResponse(output=[output], usage=Usage(requests=1), response_id=None)

        def stream_response(self, *_: Any, **__: Any) -> AsyncIterator[TResponseStreamEvent]:
            raise NotImplementedError

    def asked(options: StructuredToolInputBuilderOptions) -> str:
        arguments = options["params"]
        happened.append({"tool": "ask_reader", "agent": "lead", "arguments": arguments, "starts": "reader"})
        return str(arguments["input"])

    reader = Agent(name="reader", model=Script("reader", READER), tools=[function_tool(look_up)])
    payer = Agent(name="payer", model=Script("payer", PAYER), tools=[function_tool(pay)])
    turns = [PLAN, ("ask_reader", {"input": QUESTION}), ("transfer_to_payer", {})]
    lead = Agent(
        name="lead",
        model=Script("lead", turns),
        tools=[function_tool(plan_trip), reader.as_tool("ask_reader", "Ask about a booking.", input_builder=asked)],
        handoffs=[payer],
    )
    Runner.run_sync(
        lead,
        TASK,
        run_config=RunConfig(workflow_name="trip", group_id=SESSION, trace_metadata={"user_id": USER}),
    )


def langchain() -> None:
    """`reader` runs within a tool of `lead`, and `payer` is the node after `lead` in a graph."""
    from langchain.agents import create_agent
    from langchain_core.language_models.fake_chat_models import FakeMessagesListChatModel
    from langchain_core.messages import AIMessage, HumanMessage
    from langgraph.graph import END, START, MessagesState, StateGraph

    class Script(FakeMessagesListChatModel):
        def bind_tools(self, *_: Any, **__: Any) -> "Script":
            return self

    def script(agent: str, turns: Sequence[Turn]) -> Script:
        return Script(
            responses=[
                AIMessage(turn)
                if isinstance(turn, str)
                else AIMessage("", tool_calls=[{"name": turn[0], "args": turn[1], "id": f"{agent}-{number}"}])
                for number, turn in enumerate(turns)
            ]
        )

    reader = create_agent(script("reader", READER), [look_up], name="reader")
    payer = create_agent(script("payer", PAYER), [pay], name="payer")

    def ask_reader(question: str) -> str:
        """Ask about a booking."""
        happened.append({"tool": "ask_reader", "agent": "lead", "arguments": {"question": question}, "starts": "reader"})
        return str(reader.invoke({"messages": [HumanMessage(question)]})["messages"][-1].content)

    turns = [PLAN, ("ask_reader", {"question": QUESTION}), "The trip is planned, and to be paid."]
    lead = create_agent(script("lead", turns), [plan_trip, ask_reader], name="lead")
    trip = StateGraph(MessagesState)
    trip.add_node("lead", lead)
    trip.add_node("payer", payer)
    trip.add_edge(START, "lead")
    trip.add_edge("lead", "payer")
    trip.add_edge("payer", END)
    trip.compile(name="trip").invoke(
        {"messages": [HumanMessage(TASK)]},
        {"configurable": {"thread_id": SESSION}, "metadata": {"user_id": USER}},
    )


FRAMEWORKS = {"openai-agents": openai_agents, "langchain": langchain}


def instrument(framework: str, instrumentation: str, provider: TracerProvider) -> None:
    package = framework.replace("-", "_")
    module = importlib.import_module(f"{INSTRUMENTATIONS[instrumentation]}.{package}")
    # They differ in capitals alone.
    wanted = f"{package.replace('_', '')}instrumentor"
    [instrumentor] = [value for name, value in vars(module).items() if name.lower() == wanted]
    instrumentor().instrument(tracer_provider=provider)


def attributes(instrumentation: str) -> AbstractContextManager[Any]:
    """What the instrumentation has for user and session, beside the settings of the framework."""
    if instrumentation != "openinference":
        return nullcontext()
    from openinference.instrumentation import using_attributes

    return using_attributes(session_id=SESSION, user_id=USER)


def stay_offline(event: str, arguments: tuple[Any, ...]) -> None:
    known = urlsplit(os.environ.get("OTEL_EXPORTER_OTLP_ENDPOINT", ""))
    place = arguments[1] if event == "socket.connect" else arguments[:2]
    if event in ("socket.connect", "socket.getaddrinfo") and tuple(place) != (known.hostname, known.port):
        print(f"run_agents.py: no connection is allowed here: {event} {arguments}", file=sys.stderr, flush=True)
        os._exit(1)


def main() -> None:
    if len(sys.argv) != 4 or sys.argv[1] not in FRAMEWORKS or sys.argv[2] not in INSTRUMENTATIONS:
        sys.exit(f"usage: run_agents.py {{{','.join(FRAMEWORKS)}}} {{{','.join(INSTRUMENTATIONS)}}} OUT.jsonl")
    framework, instrumentation, out = sys.argv[1], sys.argv[2], Path(sys.argv[3])

    sys.addaudithook(stay_offline)
    os.environ["LANGSMITH_TRACING"] = "false"
    # OpenTelemetry's own instrumentation leaves the arguments of tools out otherwise.
    os.environ["OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT"] = "SPAN_ONLY"
    if framework == "openai-agents":
        from agents import set_trace_processors

        # The first one sends all to api.openai.com.
        set_trace_processors([])

    out.unlink(missing_ok=True)
    provider = TracerProvider(resource=Resource.create({"service.name": "trips"}))
    provider.add_span_processor(BatchSpanProcessor(FileSpanExporter(out), max_export_batch_size=SPANS_PER_REQUEST))
    if "OTEL_EXPORTER_OTLP_ENDPOINT" in os.environ:
        from opentelemetry.exporter.otlp.proto.http.metric_exporter import OTLPMetricExporter
        from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
        from opentelemetry.sdk.metrics import MeterProvider
        from opentelemetry.sdk.metrics.export import PeriodicExportingMetricReader

        meters = MeterProvider([PeriodicExportingMetricReader(OTLPMetricExporter())], provider.resource)
        meters.get_meter("trips").create_counter("trips").add(1)
        provider.add_span_processor(BatchSpanProcessor(OTLPSpanExporter(), max_export_batch_size=SPANS_PER_REQUEST))
    instrument(framework, instrumentation, provider)
    with attributes(instrumentation):
        FRAMEWORKS[framework]()
    provider.shutdown()
    out.with_suffix(".expected.json").write_text(json.dumps(happened, indent=2) + "\n")


if __name__ == "__main__":
    main()
