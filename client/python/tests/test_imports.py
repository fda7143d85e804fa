"""The package's modules import in no cycle, not even for types or within functions."""

import ast
from graphlib import TopologicalSorter
from importlib.util import resolve_name
from pathlib import Path

import proofline

SOURCE = Path(proofline.__file__).parents[1]


def imported_by(file, modules):
    package = ".".join(file.parent.relative_to(SOURCE).parts)
    for node in ast.walk(ast.parse(file.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = resolve_name("." * node.level + (node.module or ""), package)
            for alias in node.names:
                submodule = f"{base}.{alias.name}"
                yield submodule if submodule in modules else base


def test_modules_have_no_import_cycles():
    modules = {}
    for file in SOURCE.glob("proofline/**/*.py"):
        name = ".".join(file.relative_to(SOURCE).with_suffix("").parts)
        modules[name.removesuffix(".__init__")] = file

    imports = {name: set(imported_by(file, modules)) for name, file in modules.items()}
    assert "proofline.collector._errors" in imports["proofline.collector._nodes"]

    # Raises a CycleError that names the modules.
    TopologicalSorter(imports).prepare()
