"""An `.evidence.zip` with a walk or in a dated proof, over any logs (formats.md sections 18 and 21.6)."""

import re

import attestations
import proven_lists
import verify_evidence as evidence
from answer_parts import AnswerParts
from entry_keys import AGENT, BOTH, COLLECTOR, DOWN, LINK, PARENT_SESSION, RESOURCE, RULE, SESSION, SYSTEM, Keys
from formats import message
from logs import LedgerPolicy, LogCheckpoint, LogRegistry, Message, check_succession
from proven_lists import FileLogs, ProvenLists
from relation_walk import ALL_DATA, CUT_RESOURCE, UNLIMITED_DEPTH, Walk
from verify_audit import LOG_NAMES, earlier_checkpoints
from verify_tlog_proof import Entry, Undecided, Wrong, compare

Held = tuple[bytes, bytes | None]

OWN_NAMES = re.compile(r"(?:walk|question|loss-reports)\.binpb")
NAMES = re.compile("|".join(names.pattern for names in (evidence.NAMES, LOG_NAMES, proven_lists.NAMES, OWN_NAMES)))
NODE_DIMENSIONS = set(range(SESSION, RULE + 1)) - {PARENT_SESSION}


def verify(data: bytes, policy: LedgerPolicy, held: Held | None, not_checked: list[str]) -> str:
    """Returns the completeness of a verified file."""
    files, manifest, pages, note, _ = evidence.open_file(data, allowed_names=NAMES)
    if "walk.binpb" not in files:
        folders = ("lists/",) if "question.binpb" in files else ("lists/", "logs/", "prefixes/")
        if stray := [name for name in files if name.startswith(folders)]:
            raise Undecided("format", f"{stray[0]} does not belong in this file")
    newest = LogCheckpoint(note, policy)
    if held:
        compare(newest, policy.policy, held[0], held[1] or files.get("consistency-proof"))
    evidence.check_members(files, manifest)
    if manifest["origin"] != newest.origin:
        raise Wrong("origin", f"the manifest names {manifest['origin']}, the checkpoint {newest.origin}")

    file, erasures = FileLogs(files, []), {}
    for prefix, checkpoint in {**earlier_checkpoints(files, newest), "": newest}.items():
        registry, erased = evidence.check_registrations(files[f"{prefix}registrations.binpb"], checkpoint, LogRegistry)
        check_succession(checkpoint, registry.genesis)
        file.logs.append((checkpoint, registry))
        erasures.update(erased)

    reports = evidence.decoded(message("LossReportList"), files.get("loss-reports.binpb", b""))["reports"]
    query = evidence.decoded(message("WalkQuery"), files["walk.binpb"]) if "walk.binpb" in files else None
    first = AnswerParts(file, pages)
    answers = first.parts + file.list_answers()
    lists = ProvenLists(answers, {report["log"] for report in reports})
    is_complete = first.is_complete({report["log"] for report in reports})

    if query:
        check_query(query, first.window, range(first.newest.size or 0, newest.first + newest.size + 1))
        walk = Walk(query, lists)
        question = dict(query["question"], starts=query["question"]["starts"] + query["instances"])
        first_index = min((lists.beginnings.get(evidence.key_of(start), 0) for start in question["starts"]), default=0)
        indexes, is_complete = walk.shown, first.is_complete(lists.reported_logs, first_index) and not walk.gaps
        if walk.has_skipped_heirs:
            not_checked.append("sessions that inherited the credential only outside the window")
    else:
        question, indexes = first.newest.question, {index for answer in answers for index in answer.found}
    shown = {index: lists.entries[index] for index in indexes}

    facts = {name[6:-6]: content for name, content in files.items() if name.startswith("facts/")}
    file.check_entries(shown, facts)
    if facts:
        raise Wrong("facts", f"no decision of the answer is at index {min(facts)}")
    evidence.check_payloads(files, shown, erasures)

    counts = {
        "tree_size": newest.first + newest.size,
        "commitment_size": first.newest.size or 0,
        "pages": sum(answer.pages for answer in answers),
        "entries": len(shown),
    }
    for name, found in counts.items():
        if manifest[name] != str(found):
            raise Wrong("manifest", f"{name} is {found}, not {manifest[name]}")

    not_checked += proven_lists.not_checked(answers)
    not_checked += attestations.not_checked(attestations.check_attestations(files, file.logs, policy.policy))
    return "complete" if is_complete and not lacks_resources(question, shown) else "incomplete"


def check_query(query: Message, answered: range, horizons: range) -> None:
    question = query["question"]
    if question is None:
        raise Undecided("question", "the walk has no query")
    if not question["from_index"] <= answered.start <= answered.stop <= question["to_index"] <= query["horizon"] or query["horizon"] not in horizons:
        raise Wrong("question", "the window or the horizon of the walk does not fit the file")

    starts, instances = ([evidence.key_of(key) for key in keys] for keys in (question["starts"], query["instances"]))
    if not starts and not instances:
        raise Wrong("question", "the walk has neither a start nor an instance")
    if question["depth"] > UNLIMITED_DEPTH or len(set(starts)) != len(starts):
        raise Wrong("question", "the walk is too deep, or has a start twice")

    if question["direction"] > BOTH or query["data"] > ALL_DATA or not set(question["kinds"]) <= NODE_DIMENSIONS:
        raise Undecided("question", "the walk has an unknown direction, kind or kind of link")
    for keys, dimensions in ((starts, NODE_DIMENSIONS | {LINK}), (instances, {AGENT})):
        for dimension, tenant, value in keys:
            if dimension not in dimensions or not value or bool(tenant) == (dimension == COLLECTOR):
                raise Undecided("question", f"a walk cannot start at {dimension, tenant, value}")


def lacks_resources(question: Message, shown: dict[int, Entry]) -> bool:
    """Whether the query is about resources, and a shown entry lists only some of its own."""
    dimensions = {start["dimension"] for start in question["starts"]}
    if dimensions and question["direction"] in (DOWN, BOTH) and question["depth"]:
        dimensions.update(question["kinds"] or NODE_DIMENSIONS)
    resources = (key[2] for entry in shown.values() for key in Keys(entry).carried if key[0] == RESOURCE)
    return bool(dimensions & {RESOURCE, SYSTEM}) and any(map(CUT_RESOURCE.fullmatch, resources))
