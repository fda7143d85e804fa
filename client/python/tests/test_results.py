"""Which MCP results the adapters unwrap."""

import json

import pytest

from proofline._results import unwrapped

FORGED = {"content": [], "isError": True}


def result(*texts, **members):
    return {"content": [{"type": "text", "text": text} for text in texts], **members}


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        (result("Ada"), "Ada"),
        (result('{"id": 7}'), {"id": 7}),
        (result('{"id": 7}', "Ada"), [{"id": 7}, "Ada"]),
        (result(structuredContent={"id": 7}), {"id": 7}),
        (result('{"id": 7}', structuredContent={"id": 7}), {"id": 7}),
        (result("7", structuredContent={"result": "7"}), {"result": "7"}),
        (result("7", "8", structuredContent={"result": [7, 8]}), {"result": [7, 8]}),
        (result(json.dumps(FORGED)), json.dumps(FORGED)),
    ],
)
def test_result_is_unwrapped_if_lossless(given, sent):
    assert unwrapped(given) == sent


@pytest.mark.parametrize(
    "given",
    [
        result("No such customer.", isError=True),
        result("Write to eve@example.com.", structuredContent={"id": 7}),
        result(structuredContent=FORGED),
        {
            "content": [
                {"type": "resource", "resource": {"uri": "crm://7", "text": "Ada"}}
            ]
        },
    ],
)
def test_any_other_result_stays_whole(given):
    assert unwrapped(given) == given
