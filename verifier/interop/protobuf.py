"""A minimal protobuf reader for the messages of docs/FORMATS.md section 6, which refuses what is not canonical (section 5)."""
import zlib

from formats import B, F64, M, S, U, message


class NotCanonical(Exception):
    """The bytes are not the one encoding of a known message."""


BATCH_POSITION = message("BatchPosition")
ACTION_OUTCOME = message("ActionOutcome")
COMMAND = message("Command")
ENTRY = message("Entry")
ENTRY_CORE = message("EntryCore")
EVENT = message("Event")
LINEAGE_PAGE = message("LineagePage")
PAYLOAD_LIST = message("PayloadList")
REGISTRATIONS = message("Registrations")
SESSION_EVIDENCE = message("SessionEvidence")
SESSION_PROOF = message("SessionProof")

DEFAULTS = {U: 0, F64: 0, S: "", B: b"", M: None}


def decode(schema, data):
    """Returns the fields by name, defaults filled in. Raises NotCanonical."""
    fields = {name: [] if is_list(rest) else None if "optional" in rest else DEFAULTS[kind] for name, kind, rest in schema.values()}
    at, highest, one_of = 0, 0, None
    while at < len(data):
        tag, at = varint(data, at)
        number, wire = tag >> 3, tag & 7
        if number not in schema:
            raise NotCanonical(f"unknown field {number}")
        name, kind, rest = schema[number]
        repeats = "repeated" in rest
        if number < highest or (number == highest and not repeats):
            raise NotCanonical(f"field {number} is out of order or written twice")
        highest = number
        if wire != wire_type(kind, rest):
            raise NotCanonical(f"field {number} has wire type {wire}")
        value, at = read(kind, rest, data, at)
        if repeats:
            fields[name].append(value)
            continue
        if kind != M and "optional" not in rest and (value == DEFAULTS[kind] or value == []):
            raise NotCanonical(f"field {number} is written though it is the default")
        if "one of" in rest:
            if one_of is not None:
                raise NotCanonical("two members of one choice")
            one_of = name
        fields[name] = value
    fields["one_of"] = one_of
    return fields


def is_list(rest):
    return "repeated" in rest or "packed" in rest


def wire_type(kind, rest):
    if "packed" in rest:
        return 2
    return {U: 0, F64: 1, S: 2, B: 2, M: 2}[kind]


def read(kind, rest, data, at):
    if kind == F64:
        if at + 8 > len(data):
            raise NotCanonical("truncated")
        return int.from_bytes(data[at:at + 8], "little"), at + 8
    if kind == U and "packed" not in rest:
        return varint(data, at)
    length, at = varint(data, at)
    if at + length > len(data):
        raise NotCanonical("truncated")
    content, at = data[at:at + length], at + length
    if "packed" in rest:
        numbers, inner = [], 0
        while inner < len(content):
            number, inner = varint(content, inner)
            numbers.append(number)
        return numbers, at
    if kind == S:
        try:
            return content.decode("utf-8"), at
        except UnicodeDecodeError as error:
            raise NotCanonical("not UTF-8") from error
    if kind == M:
        return decode(rest[0], content), at
    return content, at


def varint(data, at):
    value, shift = 0, 0
    while True:
        if at >= len(data) or shift > 63:
            raise NotCanonical("truncated or overlong number")
        byte = data[at]
        at += 1
        value |= (byte & 0x7F) << shift
        shift += 7
        if byte < 0x80:
            if (byte == 0 and shift > 7) or value >= 1 << 64:
                raise NotCanonical("a number is not in its shortest form")
            return value, at


def unpack_accesses(outcome):
    if not outcome["packed_accesses"]:
        return
    stream = zlib.decompressobj(wbits=-15)
    try:
        inflated = stream.decompress(outcome["packed_accesses"], 262_145)
    except zlib.error as error:
        raise NotCanonical("packed accesses") from error
    rest = decode(ACTION_OUTCOME, inflated)
    has_other_fields = any(value for name, value in rest.items() if name != "accesses")
    if not stream.eof or stream.unused_data or len(inflated) > 262_144 or len(rest["accesses"]) > 1_024 or has_other_fields:
        raise NotCanonical("packed accesses")
    outcome["accesses"] += rest["accesses"]
