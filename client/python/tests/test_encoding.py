"""What an approval binds of a call's arguments."""

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import io
import itertools
import json
import pathlib
import random
import re
import sqlite3
import threading
import uuid
from contextlib import closing

import pytest

from proofline import ApprovalNeeded, guarded
from proofline._encoding import Encoding
from proofline.testing import Relay as Double


class Order:
    currency = "EUR"

    def __init__(self, amount):
        self.amount = amount


class Secretive:
    __slots__ = ("__value",)

    def __init__(self, value):
        self.__value = value

    def __str__(self):
        return "the same"

    def __getstate__(self):
        raise AssertionError("a class's own hook may run a query")


@dataclasses.dataclass
class Box:
    value: object


class Level(enum.IntEnum):
    ONE = 1


Pair = collections.namedtuple("Pair", "value")


def with_private(base, *arguments):
    kind = type(f"Private{base.__name__}", (base,), {})

    def build(value):
        built = kind(*arguments)
        built._private = value
        return built

    return build


def box_with_private(value):
    box = Box(1)
    box._private = value
    return box


def cycle(value):
    row = {"value": value}
    row["owner"] = {"rows": [row]}
    return row


def inner_cycle(value):
    row = {"value": value, "owner": {"rows": []}}
    row["owner"]["rows"].append(row["owner"])
    return row


# Each makes a new value that differs from those of all others, although many look the
# same as JSON or as text.
LEAVES = [
    *(
        lambda value=value: value
        for value in (
            None,
            True,
            1,
            1.0,
            "1",
            "None",
            "nan",
            "b'1'",
            0.0,
            -0.0,
            Level.ONE,
        )
    ),
    *(
        lambda value=value: value
        for value in (
            2**64,
            2**64 + 1,
            "\udc80",
            "\udc81",
            "\ufffd",
            "\ud83e\udd14",
            "🤔",
        )
    ),
    *(lambda text=text: float(text) for text in ("nan", "inf")),
    *(lambda text=text: decimal.Decimal(text) for text in ("1", "1.0")),
    *(
        lambda keys=keys: dict(zip(keys, "ab", strict=False))
        for keys in ([1], ["1"], [True], [(1,)], ["(1,)"], [1, "1"], ["1", 1])
    ),
    *(lambda kind=kind: kind([1]) for kind in (bytes, bytearray, set, frozenset)),
    *(
        lambda fold=fold: datetime.datetime(2026, 10, 25, 2, fold=fold)
        for fold in (0, 1)
    ),
    *(lambda last=last: re.compile("a" * 300 + last) for last in "bc"),
    *(
        lambda keys=keys: collections.OrderedDict.fromkeys(keys)
        for keys in ("ab", "ba")
    ),
    lambda: "2026-10-25T02:00:00",
    lambda: pathlib.PurePosixPath("1"),
    lambda: uuid.UUID(int=1),
    lambda: str(uuid.UUID(int=1)),
    lambda: Order,
]
WRAPPERS = [
    lambda value: [value],
    lambda value: (value,),
    lambda value: {"value": value},
    lambda value: {"amount": value, "currency": "EUR"},
    lambda value: collections.deque([value]),
    *(Order, Secretive, Box, Pair, box_with_private, cycle, inner_cycle),
    *(
        with_private(base)
        for base in (dict, list, set, tuple, str, int, float, decimal.Decimal)
    ),
    with_private(datetime.date, 2026, 1, 2),
]


def build(recipe):
    leaf, *wrappers = recipe
    value = LEAVES[leaf]()
    for wrapper in wrappers:
        value = WRAPPERS[wrapper](value)
    return value


def as_the_relay_reads(members):
    """It has floats for large integers, and U+FFFD for half a surrogate pair."""
    read = json.loads(
        json.dumps(members),
        parse_int=lambda text: int(text) if int(text) < 2**64 else float(text),
    )
    return re.sub(
        "[\ud800-\udfff]",
        "\ufffd",
        json.dumps(read, sort_keys=True, ensure_ascii=False, allow_nan=False),
    )


def test_only_equal_values_share_an_encoding():
    rng = random.Random(1)
    recipes = {
        *itertools.product(range(len(LEAVES)), range(len(WRAPPERS))),
        *((leaf,) for leaf in range(len(LEAVES))),
    }
    for _ in range(1000):
        recipes.add(
            (
                rng.randrange(len(LEAVES)),
                *rng.choices(range(len(WRAPPERS)), k=rng.randint(2, 4)),
            )
        )

    seen = {}
    for recipe in sorted(recipes):
        values = [build(recipe), build(recipe)]
        one, again = (Encoding().apply({"order": value}) for value in values)
        assert not one.incomplete, recipe
        assert as_the_relay_reads(one.members()) == as_the_relay_reads(
            again.members()
        ), recipe
        assert seen.setdefault(as_the_relay_reads(one.members()), recipe) == recipe


def random_json(rng, depth):
    if depth == 0 or rng.random() < 0.3:
        return rng.choice(
            [
                None,
                True,
                rng.randint(-(2**63), 2**63),
                rng.random(),
                "é🤔",
                "",
                "<x at 0x1>",
            ]
        )
    items = [random_json(rng, depth - 1) for _ in range(rng.randrange(4))]
    return (
        items
        if rng.random() < 0.5
        else dict(zip(("self", "$digest", "arguments"), items, strict=False))
    )


def test_plain_json_is_sent_as_it_is():
    rng = random.Random(2)
    for _ in range(300):
        value = random_json(rng, 4)
        assert Encoding().apply(value).members() == {
            "arguments": value,
            "arguments_digest": None,
        }


def test_unreadable_value_is_marked_incomplete():
    with closing(sqlite3.connect(":memory:")) as connection:
        opaque = [
            connection,
            threading.Lock(),
            io.BytesIO(),
            object(),
            lambda: 1,
            (item for item in [1]),
            json,
        ]
        for value, wrap in itertools.product(opaque, WRAPPERS):
            assert Encoding().apply({"amount": 1, "db": wrap(value)}).incomplete == [
                "db"
            ], (value, wrap)


def test_approvers_see_public_attributes():
    order = Order(10)
    order._password = "hunter2"

    assert Encoding().apply({"order": order}).rendered == {
        "order": {"amount": 10, "currency": "EUR"}
    }


@pytest.fixture
def relay():
    with Double({"pay": "require_approval"}) as double:
        yield double


def test_annotations_need_not_be_defined_at_run_time(relay):
    def read(order: OnlyForTypeCheckers, config: RunnableConfig):  # noqa: F821
        return order

    for function in (read, functools.partial(read, config={"thread_id": 1})):
        tool = guarded(session="run-1", relay=relay.client(), tool="read")(function)
        assert tool(7, config={"thread_id": 1}) == 7
        assert relay.questions[-1]["arguments"] == {"order": 7}


def test_connection_argument_cannot_be_approved(relay):
    options = {"session": "run-1", "relay": relay.client(), "wait_s": 600}

    assert (
        guarded(tool="read", **options)(lambda db: "rows")(threading.Lock()) == "rows"
    )
    with pytest.raises(ApprovalNeeded, match="`db` cannot be encoded"):
        guarded(tool="pay", **options)(lambda amount, db: None)(10, threading.Lock())
    assert [question["arguments_incomplete"] for question in relay.questions] == [
        True,
        True,
    ]


def test_parameter_can_be_excluded_or_encoded(relay):
    guard = guarded(
        session="run-1",
        relay=relay.client(),
        exclude=["db"],
        encode={"file": io.StringIO.getvalue},
    )

    guard(lambda db, file: None)(threading.Lock(), io.StringIO("rows"))

    assert {
        name: value for name, value in relay.questions[0].items() if "arguments" in name
    } == {"arguments": {"file": "rows"}}
    with pytest.raises(TypeError, match="'db', which is not a parameter"):
        guard(lambda database, file: None)


def test_method_receiver_and_keywords_are_bound(relay):
    class Account(Order):
        @guarded(session="run-1", relay=relay.client())
        def close(self, reason, /, **options):
            return None

    Account(1).close("late", reason=8)
    Account(1).close("late", reason=8)
    Account(2).close("late", reason=8)
    Account(1).close("late", options={"reason": 8})

    assert all(
        question["arguments"] == {"reason": "late", "options": {"reason": 8}}
        for question in relay.questions
    )
    first, again, *others = (
        question["arguments_digest"] for question in relay.questions
    )
    assert first == again
    assert first not in others


def test_value_changed_during_wait_does_not_run(relay, monkeypatch):
    order, again = {"amount": 10}, relay._again

    def approve(id):
        order["amount"], relay.verdicts["pay"] = 99000, "allow"
        return again(id)

    monkeypatch.setattr(relay, "_again", approve)
    with pytest.raises(ApprovalNeeded, match="`order` changed"):
        relay.client().ask("pay", {"order": order}, session="run-1", wait_s=600)
    assert list(relay.outcomes.values()) == [{"status": "cancelled"}]


def pay(amount, to="customer-7", *more, **options):
    return amount


class Payer(Order):
    def pay(self, to):
        return self.amount

    __call__ = pay


def with_default(amount):
    order = Order(amount)
    return lambda to, order=order: None


def with_class_attribute(amount):
    return functools.partial(
        pay, type("Order", (), {"amount": decimal.Decimal(amount)})()
    )


def decorated(function):
    return functools.wraps(function)(lambda to: function(to=to))


@pytest.mark.parametrize(
    "make",
    [
        lambda amount: Payer(amount).pay,
        lambda amount: decorated(Payer(amount).pay),
        lambda amount: functools.lru_cache(Payer(amount).pay),
        lambda amount: functools.partial(Payer(amount).pay),
        lambda amount: functools.partial(Payer.pay, Payer(amount)),
        lambda amount: functools.partial(pay, amount),
        lambda amount: functools.partial(pay, 1, "customer-8", amount),
        lambda amount: functools.partial(pay, 1, fee=amount),
        lambda amount: functools.partial(lambda to, order: None, order=Order(amount)),
        lambda amount: [amount].count,
        *(Payer, with_default, with_class_attribute),
    ],
)
def test_callable_state_is_bound(relay, make):
    for amount in (10, 10, 99000):
        guarded(tool="read", session="run-1", relay=relay.client())(make(amount))(
            "customer-7"
        )

    first, again, other = (question["arguments_digest"] for question in relay.questions)
    assert first == again != other


def test_callable_state_can_be_excluded(relay):
    options = {"tool": "pay", "session": "run-1", "relay": relay.client()}

    for name, function in {
        "self": Payer(threading.Lock()),
        "amount": functools.partial(pay, threading.Lock()),
    }.items():
        with pytest.raises(ApprovalNeeded, match=f"`{name}` cannot be encoded"):
            guarded(**options)(function)("customer-7")
        with pytest.raises(ApprovalNeeded):
            guarded(exclude=[name], **options)(function)("customer-7")
        assert "arguments_incomplete" not in relay.questions[-1]


def test_sentinel_default_keeps_call_plain(relay):
    missing = object()
    guarded(tool="read", session="run-1", relay=relay.client())(
        lambda amount, to=missing, db=None: None
    )(10)

    assert [name for name in relay.questions[0] if "arguments" in name] == ["arguments"]


def test_credentials_and_nested_members_are_not_sent(relay):
    client = Order(10)
    vars(client).update(
        auth=("app", "hunter2"),
        api_key="hunter2",
        inner=Order("hunter2"),
        url="db://app:hunter2@db",
    )
    function = functools.partial(
        lambda amount, password, client: None, 99000, "hunter2"
    )

    guarded(tool="read", session="run-1", relay=relay.client())(function)(client)

    sent = relay.questions[0]["arguments"]
    assert (sent["amount"], sent["client"]["amount"]) == (99000, 10)
    assert "hunter2" not in json.dumps(sent)


def test_approvers_see_object_in_a_partial(relay):
    for order in (Order(10), {"amount": 10, "currency": "EUR"}):
        guarded(tool="read", session="run-1", relay=relay.client())(
            functools.partial(lambda order: None, order)
        )()

        assert relay.questions[-1]["arguments"] == {
            "order": {"amount": 10, "currency": "EUR"}
        }


class Dotted(dict):
    __getattr__ = dict.__getitem__


class Broken:
    def __getattribute__(self, name):
        raise KeyError(name)


@dataclasses.dataclass
class Job:
    result: str = dataclasses.field(init=False)


@pytest.mark.parametrize("make", [Dotted, Broken, Job])
def test_no_error_escapes_from_reading_a_value(relay, make):
    for wrap in (lambda value: value, Order, Box, lambda value: [value]):
        value = wrap(make())
        guard = guarded(tool="read", session="run-1", relay=relay.client())

        assert guard(lambda order, default=value: "ran")(value) == "ran"


def test_raising_part_hides_no_other_part():
    encoded = Encoding().apply({"order": {"amount": 10, "note": Broken()}})

    assert (encoded.rendered, encoded.incomplete) == (
        {"order": {"amount": 10, "note": "<Broken>"}},
        ["order"],
    )


@pytest.mark.parametrize("kind", [Order, Box])
def test_cyclic_objects_are_encoded(kind):
    def graph(last):
        nodes = [kind(None) for _ in range(12)]
        for node in nodes:
            node.peers = list(nodes)
        nodes[-1].last = last
        return Encoding().apply({"order": nodes[0]}).members()["arguments_digest"]

    assert graph(10) == graph(10) != graph(99000)


def test_cyclic_dictionaries_are_shown_once():
    rows = [{"id": index} for index in range(8)]
    for row in rows:
        row["peers"] = list(rows)

    assert (
        json.dumps(Encoding().apply(rows[0]).rendered).count('"id"')
        <= 2 * len(rows) ** 2
    )


def test_value_beyond_the_bounds_is_incomplete():
    for value in ([0] * 50_001, bytes(64 * 1024 * 1024 + 1)):
        assert Encoding().apply({"order": Order(value)}).incomplete == ["order"]
