"""Reads the lists of docs/FORMATS.md: the fields of every message, and who signs which command. A copy of them would fall behind."""
import functools
import pathlib
import re

PAGE = (pathlib.Path(__file__).resolve().parents[2] / "docs" / "reference" / "formats.md").read_text(encoding="utf-8")

U, F64, S, B, M = "varint", "fixed64", "string", "bytes", "message"
SCALARS = {"u32": U, "u64": U, "uint64": U, "bool": U, "enum": U, "f64": F64, "string": S, "bytes": B}
ROLES = {"REGISTRAR": 1, "RESPONDER": 2}
ONE_OF = "one of: "
FIELD = re.compile(r"(\d+) (?:(\w+): )?(repeated )?(optional )?(\w+)(?:\[\d+\])?(?:,? [^\d].*)?")


def snake(name):
    return re.sub(r"(?<=.)([A-Z])", r"_\1", name).lower()


def listed(name):
    """Returns the lines that list a message or an enum, with spaces in place of its name."""
    found = re.search(rf"^{name}( +(?:{ONE_OF})?1 .*(?:\n +.*)*)", PAGE, re.MULTILINE)
    if not found:
        raise LookupError(f"docs/FORMATS.md does not list {name}")
    return (" " * len(name) + found[1]).splitlines()


def fields(name):
    """Yields the text of each field, and whether it is one of a choice: that goes on in lines that are indented as far."""
    choice_at = None
    for line in listed(name):
        if len(line) - len(line.lstrip()) != choice_at:
            choice_at = None
        for text in re.split(r" {3,}", line.strip()):
            if text.startswith(ONE_OF):
                choice_at = line.index(ONE_OF) + len(ONE_OF)
            yield text.removeprefix(ONE_OF), choice_at is not None


@functools.cache
def message(name):
    """Returns name, kind and the rest of each field, by its number. The rest: its message, "repeated" or "packed", "optional", "one of"."""
    said = re.search(rf"fields (\d+) to (\d+) of `{name}` are one `oneof`", PAGE)
    choice = range(int(said[1]), int(said[2]) + 1) if said else ()
    schema = {}
    for text, is_choice in fields(name):
        parts = FIELD.fullmatch(text)
        if not parts:
            raise ValueError(f"docs/FORMATS.md: {text!r} of {name} is not a field")
        number, field, repeated, optional, of = parts.groups()
        # The values of an enum have no types.
        kind = SCALARS.get(of) or (M if ":" in listed(of)[0] else U)
        rest = [schema if of == name else message(of)] if kind == M else []
        if repeated:
            rest.append("packed" if kind == U else "repeated")
        if optional:
            rest.append("optional")
        if is_choice or int(number) in choice:
            rest.append("one of")
        schema[int(number)] = (field or snake(of), kind, rest)
    return schema


def signers():
    """Returns the role and the number of keys that each command needs (section 6.3)."""
    section = PAGE.split("\n### 6.3 ")[1].split("\n##")[0]
    rows = re.findall(r"^\| ([\w, ]+) \| ([A-Z]+) \| (\d+)", section, re.MULTILINE)
    return {snake(name): (ROLES[role], int(keys)) for names, role, keys in rows for name in names.split(", ")}
